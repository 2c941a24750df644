//! The metadata record for client quotas. It requires metadata version 3.

/// Replaces all quotas of an entity. A record without limits removes the entity.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClientQuota {
    #[prost(message, repeated, tag = "1")]
    pub entity: Vec<QuotaEntityPart>,
    #[prost(message, repeated, tag = "2")]
    pub limits: Vec<QuotaLimit>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct QuotaEntityPart {
    /// One of `user`, `client-id` and `ip`.
    #[prost(string, tag = "1")]
    pub entity_type: String,
    /// Absent for the default entity.
    #[prost(string, optional, tag = "2")]
    pub name: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct QuotaLimit {
    /// Kafka's name for the quota, such as `producer_byte_rate`.
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(double, tag = "2")]
    pub value: f64,
}
