//! DescribeClientQuotas (key 48): lists the quotas of the entities that match a filter (KIP-546).

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use ottla_metadata::quota::{FilterComponent, QuotaFilter, QuotaValues};
use ottla_node::network::Response;
use ottla_protocol::StrBytes;
use ottla_protocol::list_response::Entries;
use ottla_types::ApiError;
use ottla_types::quota::QuotaEntity;

pub fn handle(context: &Context, request: &DescribeClientQuotasRequest) -> Response {
    let response = DescribeClientQuotasResponse::default();
    match describe(context, request) {
        Ok(entries) => context.reply_with_list(response, entries),
        Err(error) => context.reply(response.with_entries(None).with_result(Err(error))),
    }
}

fn describe(
    context: &Context,
    request: &DescribeClientQuotasRequest,
) -> Result<Entries<DescribeClientQuotasResponse>, ApiError> {
    let components = request.components.iter().map(|component| FilterComponent {
        entity_type: &component.entity_type,
        match_type: component.match_type,
        name: component._match.as_deref(),
    });
    let filter = QuotaFilter::parse(components, request.strict)?;
    let image = context.image();
    let matching = image.client_quotas().entities().iter().filter(|(entity, _)| filter.matches(entity));
    let mut entries = Entries::new(context.version);
    entries.extend(matching.map(|(entity, values)| entry(entity, values)));
    Ok(entries)
}

fn entry(entity: &QuotaEntity, values: &QuotaValues) -> EntryData {
    let parts = entity.parts().map(|(entity_type, name)| {
        EntityData::default()
            .with_entity_type(StrBytes::from_static_str(entity_type))
            .with_entity_name(name.as_nullable().map(|name| StrBytes::from_string(name.to_owned())))
    });
    let values = values.iter().map(|(key, value)| {
        ValueData::default().with_key(StrBytes::from_static_str(key.name())).with_value(value)
    });
    EntryData::default().with_entity(parts.collect()).with_values(values.collect())
}
