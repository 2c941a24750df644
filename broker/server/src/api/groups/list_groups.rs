//! ListGroups (key 16): the groups that this broker coordinates.

use crate::api::Context;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use ottla_groups_core::coordinator::ListFilter;
use ottla_node::network::Response;
use ottla_protocol::StrBytes;
use ottla_protocol::list_response::Entries;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

const STATES_FROM: i16 = 4;
const TYPES_FROM: i16 = 5;

pub async fn handle(context: &Context, request: &ListGroupsRequest) -> Response {
    let filter = ListFilter {
        states: request.states_filter.iter().map(|state| state.as_str()).collect(),
        types: request.types_filter.iter().map(|kind| kind.as_str()).collect(),
    };
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let sees_all = context.has_cluster_permission(Operation::Describe);
    let is_visible = |group: &str| sees_all || context.may(Operation::Describe, Resource::group(group));
    let mut response = ListGroupsResponse::default();
    if context.broker.registration.lease.check(&context.image()).is_err() {
        return context.reply(response.with_error_code(ErrorCode::CoordinatorNotAvailable.code()));
    }
    let mut groups = Entries::<ListGroupsResponse>::new(context.version);
    for shard in context.broker.groups.shards() {
        match shard.inspect(|machine| machine.list_groups(&filter)).await {
            Ok(Ok(listed)) => {
                groups.extend(listed.into_iter().filter(|group| is_visible(&group.group_id)).map(|group| {
                    let mut line = ListedGroup::default()
                        .with_group_id(GroupId(text(&group.group_id)))
                        .with_protocol_type(text(&group.protocol_type));
                    if context.version >= STATES_FROM {
                        line.group_state = StrBytes::from_static_str(group.state);
                    }
                    if context.version >= TYPES_FROM {
                        line.group_type = StrBytes::from_static_str(group.group_type.name());
                    }
                    line
                }))
            }
            Ok(Err(error)) => response.error_code = error.code(),
            // The shard has just moved to another broker, which lists its groups instead.
            Err(ErrorCode::NotCoordinator) => {}
            Err(error) => response.error_code = error.code(),
        }
    }
    context.reply_with_list(response, groups)
}
