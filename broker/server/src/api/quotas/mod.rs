//! The APIs that manage client quotas, and the throttling of all requests.

pub mod alter_client_quotas;
pub mod describe_client_quotas;
mod throttle;
mod throttle_time;

pub use throttle::RequestQuotas;
pub use throttle_time::ThrottleTime;
