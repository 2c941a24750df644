//! One request of an identified user, and the reads that several pages need.

use crate::App;
use crate::clients::{REQUEST_TIMEOUT, UserClient};
use crate::error::{Error, Result, only};
use crate::gaps::{MissingBrokers, cut_off_warning};
use crate::login::Identity;
use crate::pages::needs;
use crate::params::Params;
use crate::view::empty;
use crate::view::format::count;
use futures::future::join_all;
use maud::Markup;
use ottla_client::activity::{Activity, ManagedKind, ManagedResources, Query};
use ottla_client::{Admin, ClientError, TopicDescription};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A page is shown without a broker that takes longer.
const BROKER_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Visit {
    pub app: Rc<App>,
    pub who: Identity,
    pub path: String,
    pub params: Params,
    pub client: Rc<UserClient>,
    pub missing: MissingBrokers,
    /// Says what the page leaves out for other reasons than a missing broker.
    pub omissions: RefCell<Vec<String>>,
    pub rights: Cell<needs::Known>,
    /// The request's place among those of its user, and among all.
    pub _turn: [Option<tokio::sync::OwnedSemaphorePermit>; 2],
}

/// The result of a change.
pub struct Done {
    /// The page to show next.
    pub location: String,
    pub notice: String,
}

impl Done {
    pub fn new(location: impl Into<String>, notice: impl Into<String>) -> Self {
        Self { location: location.into(), notice: notice.into() }
    }
}

impl Visit {
    pub fn admin(&self) -> &Admin {
        &self.client.admin
    }

    /// A second client, for requests that may wait for a controller and would hold up all others on a connection.
    pub async fn patient_admin(&self) -> Result<Admin> {
        self.client.patient.get_or_try_init(|| self.app.connect(&self.who, REQUEST_TIMEOUT)).await.cloned()
    }

    /// Like [`Self::patient_admin`], but fails promptly if the cluster has no controller.
    pub async fn controller_admin(&self) -> Result<Admin> {
        Ok(Admin::confirmed(self.patient_admin().await?.client().clone()).await?)
    }

    pub fn may_change(&self) -> bool {
        !self.app.gateway.config.is_read_only
    }

    /// Adds to the advice of an empty list that ACLs may be the cause.
    pub fn with_acl_hint(&self, advice: &str) -> String {
        format!(
            "{advice}{}",
            if self.app.gateway.config.needs_login { " You see only what you may describe." } else { "" }
        )
    }

    /// The reasons why this page may lack something. The brokers must have been asked before.
    pub fn warnings(&self) -> Vec<String> {
        cut_off_warning(&self.app.gateway)
            .into_iter()
            .chain(self.missing.warning())
            .chain(self.omissions.borrow().clone())
            .collect()
    }

    /// Warns and returns false if partitions of the internal `topic` have no leader, so that no broker lists their
    /// `items`.
    pub fn check_coordinators(&self, topic: &str, items: &str) -> bool {
        let leaderless = self.app.gateway.count_leaderless(topic);
        if leaderless > 0 {
            let partitions = count(leaderless, "partition");
            let warning = format!(
                "This page is incomplete: it lacks the {items} in {partitions} of {topic} without a leader."
            );
            self.omissions.borrow_mut().push(warning);
        }
        leaderless == 0
    }

    /// The empty state of a list to which every broker contributes.
    pub fn none_anywhere(&self, title: &str, advice: &str) -> Markup {
        if self.warnings().is_empty() {
            empty(title, &self.with_acl_hint(advice))
        } else {
            empty("None found", "There may be some on the brokers that this page leaves out.")
        }
    }

    /// The URL of this page, with some parameters replaced.
    pub fn url(&self, changes: &[(&str, &str)]) -> String {
        self.params.url(&self.path, changes)
    }

    /// Asks all live brokers at once, and notes those that fail. A denial fails the whole call.
    pub async fn ask_brokers<T>(
        &self,
        ask: impl AsyncFn(i32) -> std::result::Result<T, ClientError>,
    ) -> Result<BTreeMap<i32, T>> {
        let mut ids = self.admin().client().broker_ids().await?;
        ids.retain(|id| !self.missing.contains(*id));
        let results = join_all(ids.iter().map(|id| tokio::time::timeout(BROKER_TIMEOUT, ask(*id)))).await;
        let mut answers = BTreeMap::new();
        for (id, result) in ids.into_iter().zip(results) {
            match result.map(|answer| answer.map_err(Error::from)) {
                Ok(Ok(answer)) => _ = answers.insert(id, answer),
                Ok(Err(error)) if error.is_denial() => return Err(error),
                _ => self.missing.insert(id),
            }
        }
        Ok(answers)
    }

    pub async fn activity(&self, query: Query) -> Result<Vec<Activity>> {
        Ok(self
            .ask_brokers(async |id| self.admin().activity(id, query.clone()).await)
            .await?
            .into_values()
            .collect())
    }

    /// The resources that manage any of `names`, according to the broker that has heard from the operator last.
    pub async fn managed(&self, kind: ManagedKind, names: Vec<String>) -> Result<ManagedResources> {
        let reports = self.activity(Query::Managed { kind, names }).await?;
        Ok(reports
            .into_iter()
            .min_by_key(|it| it.managed_age_ms.unwrap_or(u64::MAX))
            .unwrap_or_default()
            .managed)
    }

    /// Explains how to change a topic or user that the operator manages; `None` for any other.
    pub async fn managed_advice(&self, kind: ManagedKind, name: &str) -> Result<Option<String>> {
        let resource = self.managed(kind, vec![name.to_owned()]).await?.remove(name);
        let (title, plural) =
            if kind == ManagedKind::Topic { ("Topic", "topics") } else { ("User", "users") };
        Ok(resource.as_deref().and_then(|it| it.split_once('/')).map(|(namespace, name)| {
            format!(
                "The {title} resource {namespace}/{name} manages this. Change its manifest, or run `kubectl \
                 -n {namespace} edit {plural}.ottla.dev {name}`."
            )
        }))
    }

    pub async fn refuse_managed(&self, kind: ManagedKind, name: &str) -> Result<()> {
        self.managed_advice(kind, name).await?.map_or(Ok(()), |advice| Err(Error::conflict(advice)))
    }
}

pub async fn describe_topic(admin: &Admin, name: &str) -> Result<TopicDescription> {
    only(
        &format!("topic {name}"),
        admin.describe_topics(&[name.to_owned()]).await?.into_iter().map(|it| it.1),
    )
}
