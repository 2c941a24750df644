//! The reasons why a page or a search may lack something.

use ottla_access::gateway::Gateway;
use ottla_admin::text;
use ottla_client::ClientError;
use std::cell::RefCell;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    Silent,
    /// The broker runs, but its version cannot act for a user of the console.
    Older,
}

impl Absence {
    pub fn of(error: &ClientError) -> Self {
        if matches!(error, ClientError::Unsupported { .. }) { Self::Older } else { Self::Silent }
    }
}

/// The brokers that have failed to answer during a request.
#[derive(Default)]
pub struct MissingBrokers(RefCell<BTreeMap<i32, Absence>>);

impl MissingBrokers {
    pub fn insert(&self, id: i32, absence: Absence) {
        self.0.borrow_mut().insert(id, absence);
    }

    pub fn get(&self, id: i32) -> Option<Absence> {
        self.0.borrow().get(&id).copied()
    }

    pub fn contains(&self, id: i32) -> bool {
        self.get(id).is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    pub fn ids(&self, absence: Absence) -> Vec<i32> {
        self.0.borrow().iter().filter(|(_, it)| **it == absence).map(|(id, _)| *id).collect()
    }

    /// The subject of a sentence about the brokers that are missing for this reason.
    pub fn named(&self, absence: Absence) -> Option<String> {
        match &self.ids(absence)[..] {
            [] => None,
            [id] => Some(format!("broker {id}")),
            ids => Some(format!("brokers {}", text::ids(ids).replace(',', ", "))),
        }
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let silent = self
            .named(Absence::Silent)
            .map(|brokers| format!("This page is incomplete, because {brokers} did not respond."));
        let older = self.named(Absence::Older).map(|brokers| {
            format!("This page leaves out {brokers}, whose version has no console. Finish the upgrade.")
        });
        silent.into_iter().chain(older)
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
