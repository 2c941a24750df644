//! The reasons why a page or a search may lack something.

use ottla_access::gateway::Gateway;
use ottla_admin::text;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The brokers that have failed to answer during a request.
#[derive(Default)]
pub struct MissingBrokers(RefCell<BTreeSet<i32>>);

impl MissingBrokers {
    pub fn insert(&self, id: i32) {
        self.0.borrow_mut().insert(id);
    }

    pub fn contains(&self, id: i32) -> bool {
        self.0.borrow().contains(&id)
    }

    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    pub fn ids(&self) -> Vec<i32> {
        self.0.borrow().iter().copied().collect()
    }

    /// The subject of a sentence about these brokers.
    pub fn named(&self) -> Option<String> {
        match &self.ids()[..] {
            [] => None,
            [id] => Some(format!("broker {id}")),
            ids => Some(format!("brokers {}", text::ids(ids).replace(',', ", "))),
        }
    }

    pub fn warning(&self) -> Option<String> {
        self.named().map(|brokers| format!("This page is incomplete, because {brokers} did not respond."))
    }
}

pub fn cut_off_warning(gateway: &Gateway) -> Option<String> {
    gateway.is_cut_off().then(|| {
        format!(
            "What you see may be outdated, because broker {}, which serves this console, does not reach a \
             controller.",
            gateway.broker_id()
        )
    })
}
