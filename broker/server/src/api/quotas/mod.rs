//! The APIs that manage client quotas, and the throttling of all requests.

pub mod alter_client_quotas;
pub mod describe_client_quotas;
mod throttle;

pub use throttle::RequestQuotas;
