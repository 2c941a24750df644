//! AlterClientQuotas (key 49): sets and removes the quotas of users, client ids and addresses (KIP-546).

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_request,
};
use ottla_controller::{Reply, Request};
use ottla_metadata::quota::QuotaAlteration;
use ottla_types::{ApiError, ErrorCode};

/// Responds once the changes are in this broker's metadata.
pub async fn handle(context: &Context, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let parsed: Vec<_> = request.entries.iter().map(parse).collect();
    let valid = parsed.iter().flatten().cloned().collect();
    let mut outcomes = submit(context, valid, request.validate_only).await.into_iter();
    let entries = request.entries.into_iter().zip(parsed).map(|(entry, parsed)| {
        let result =
            parsed.and_then(|_| outcomes.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into())));
        answer(entry, result)
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

pub fn refuse(request: &AlterClientQuotasRequest, error: &ApiError) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().map(|entry| answer(entry.clone(), Err(error.clone())));
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

fn answer(entry: alter_client_quotas_request::EntryData, result: Result<(), ApiError>) -> EntryData {
    // Clients look up each result by the entity as they spelled it.
    let parts = entry.entity.into_iter().map(|part| {
        EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name)
    });
    EntryData::default().with_entity(parts.collect()).with_error_message(None).with_result(result)
}

fn parse(entry: &alter_client_quotas_request::EntryData) -> Result<QuotaAlteration, ApiError> {
    QuotaAlteration::parse(
        entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref())),
        entry.ops.iter().map(|op| (&*op.key, (!op.remove).then_some(op.value))),
    )
}

async fn submit(
    context: &Context,
    alterations: Vec<QuotaAlteration>,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    let count = alterations.len();
    if count == 0 {
        return Vec::new();
    }
    match context.submit(Request::AlterClientQuotas { alterations, validate_only }).await {
        Ok(Reply::AlterClientQuotas(results)) => results,
        Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
        Err(code) => vec![Err(code.into()); count],
    }
}
