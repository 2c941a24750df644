//! The authorization checks and audit lines that handlers use. Without an authorizer, every check passes.

use super::Context;
use ottla_controller::{Changes, Reply, Request};
use ottla_metadata::Image;
use ottla_node::authorization::{Action, Caller, Intent};
use ottla_types::acl::{Operation, Resource, ResourceType};
use ottla_types::{ErrorCode, TopicId};

/// The authorized operations that a response reports if the client did not request them (KIP-430).
const OPERATIONS_OMITTED: i32 = i32::MIN;

impl Context {
    fn caller(&self) -> Caller<'_> {
        Caller { connection: &self.connection, api: self.key, client_id: &self.client_id }
    }

    pub fn has_authorizer(&self) -> bool {
        self.broker.authorization.is_enabled()
    }

    fn decide(&self, operation: Operation, resource: Resource<'_>, intent: Intent) -> bool {
        !self.has_authorizer()
            || self.decide_in(&self.broker.metadata.peek(), Action { operation, resource, intent })
    }

    fn decide_in(&self, image: &Image, action: Action<'_>) -> bool {
        self.broker.authorization.allows(Some(image.acls()), self.caller(), action)
    }

    /// Checks a permission that the request needs. Call it before revealing whether `resource` exists.
    ///
    /// # Errors
    /// The authorization error of the resource's type, such as `TopicAuthorizationFailed`.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        let is_allowed = self.decide(operation, resource, Intent::Required);
        if is_allowed { Ok(()) } else { Err(resource.resource_type.authorization_error()) }
    }

    /// Checks a permission on the cluster that the client can do without, usually through one on a resource.
    pub fn has_cluster_permission(&self, operation: Operation) -> bool {
        self.decide(operation, Resource::CLUSTER, Intent::Alternative)
    }

    /// Checks whether `operation` is allowed on at least one topic (KIP-679).
    pub fn has_permission_on_any_topic(&self, operation: Operation) -> bool {
        self.broker.authorization.allows_any_topic(self.image().acls(), self.caller(), operation)
    }

    /// Checks a permission that only selects what the response contains.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide(operation, resource, Intent::Lookup)
    }

    /// Checks whether a listing may include this topic.
    pub fn may_describe_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, Resource::topic(name))
    }

    /// Like [`Context::authorize`] for frequent requests, with the connection's cache of decisions.
    pub fn authorize_topic_name(
        &self,
        image: &Image,
        operation: Operation,
        name: &str,
    ) -> Result<(), ErrorCode> {
        match self.has_authorizer().then(|| image.topic_id(name)).flatten() {
            Some(id) => self.authorize_topic_id(image, operation, id),
            None => self.authorize(operation, Resource::topic(name)),
        }
    }

    /// Like [`Context::authorize_topic_name`]. An unknown id is `UnknownTopicId`, because ACLs refer to names.
    pub fn authorize_topic_id(
        &self,
        image: &Image,
        operation: Operation,
        id: TopicId,
    ) -> Result<(), ErrorCode> {
        let grants = &self.connection.grants;
        if !self.has_authorizer()
            || grants.contains(image.offset(), id, operation)
                && !self.broker.authorization.audit.records_allowed()
        {
            return Ok(());
        }
        let resource = Resource::topic(&image.topic(id).ok_or(ErrorCode::UnknownTopicId)?.name);
        if !self.decide_in(image, Action { operation, resource, intent: Intent::Required }) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        grants.insert(image.offset(), id, operation);
        Ok(())
    }

    /// The operations allowed on `resource`, as a bit set of their codes (KIP-430).
    pub fn authorized_operations(&self, is_requested: bool, resource: Resource<'_>) -> i32 {
        if !is_requested {
            return OPERATIONS_OMITTED;
        }
        // As in Kafka, the operations on the cluster are disclosed only to those who may describe it.
        if resource.resource_type == ResourceType::Cluster && !self.may(Operation::Describe, resource) {
            return 0;
        }
        let allowed = resource.resource_type.operations().iter().filter(|it| self.may(**it, resource));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// Records a change that this broker has made without the controller.
    pub fn audit_change(&self, action: &'static str, detail: &str) {
        self.broker.authorization.audit.change(self.caller(), action, detail);
    }

    /// Sends an authorized request to the controller, and records its changes in the audit log.
    pub async fn submit(&self, request: Request) -> Result<Reply, ErrorCode> {
        if let Some(reply) = request.reply_if_empty() {
            // A request whose items were all denied must not put load on the controller.
            return Ok(reply);
        }
        let audit = self.begin_audit(&request);
        let reply = self.broker.metadata.submit(request).await;
        audit.finish(&reply);
        reply
    }

    /// The first half of [`Context::submit`], for a handler that sends the request itself.
    pub(super) fn begin_audit(&self, request: &Request) -> PendingChanges<'_> {
        self.pending(|| Changes::requested(request))
    }

    /// Like [`Context::begin_audit`], for a change that the controller is not involved in.
    pub(super) fn begin_audit_of(
        &self,
        action: &'static str,
        detail: impl FnOnce() -> String,
    ) -> PendingChanges<'_> {
        self.pending(|| Changes { action, details: vec![detail()] })
    }

    fn pending(&self, changes: impl FnOnce() -> Changes) -> PendingChanges<'_> {
        let is_audited = self.broker.authorization.audit.records_changes_by(self.connection.principal());
        PendingChanges { context: self, changes: if is_audited { changes() } else { Changes::default() } }
    }
}

/// Changes that await their result. Dropping them logs them as unconfirmed, so that a client cannot
/// evade the audit log by disconnecting.
pub(super) struct PendingChanges<'a> {
    context: &'a Context,
    changes: Changes,
}

impl PendingChanges<'_> {
    pub(super) fn finish(mut self, reply: &Result<Reply, ErrorCode>) {
        let Ok(reply) = reply else { return };
        self.changes = std::mem::take(&mut self.changes).applied(reply);
        self.conclude(true);
    }

    pub(super) fn conclude(mut self, is_applied: bool) {
        let Changes { action, details } = std::mem::take(&mut self.changes);
        details.iter().filter(|_| is_applied).for_each(|detail| self.context.audit_change(action, detail));
    }
}

impl Drop for PendingChanges<'_> {
    fn drop(&mut self) {
        if !self.changes.details.is_empty() {
            self.context.broker.authorization.audit.unconfirmed_changes(self.context.caller(), &self.changes);
        }
    }
}
