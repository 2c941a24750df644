//! Turns the rows of [`super::table`] into the dispatch.

use super::Context;
use ottla_node::network::Response;
use ottla_protocol::ResponseBody;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// The request ends by itself, so it may hold permits of the admission control.
    Brief,
    /// The request waits for other requests, with which it could deadlock if it held permits.
    Replication,
    /// Like `Replication`, but possibly for minutes. A shutdown abandons the request, and the client repeats it.
    LongPoll,
}

/// A handler returns a [`Response`] or a body. Both come from other crates, so only `Kind` tells the compiler that the
/// two implementations do not overlap.
pub(super) trait IntoResponse<Kind> {
    fn into_response(self, context: &Context) -> Response;
}

pub(super) enum Encoded {}
pub(super) enum Body {}

impl IntoResponse<Encoded> for Response {
    fn into_response(self, _: &Context) -> Response {
        self
    }
}

impl<T: ResponseBody> IntoResponse<Body> for T {
    fn into_response(self, context: &Context) -> Response {
        context.reply(self)
    }
}

macro_rules! apis {
    (|$context:ident, $request:ident| $(
        $name:ident: $wait:ident, $scope:ident $(($operation:ident), else $denial:expr)? $(, first $first:expr)?
            => $handler:expr;
    )*) => {
        pub(super) fn wait(key: ApiKey) -> Wait {
            match key {
                $(ApiKey::$name => Wait::$wait,)*
                _ => Wait::Brief,
            }
        }

        #[allow(unused_mut, unused_variables, reason = "not every row needs its request")]
        pub(super) async fn handle($context: &Context, body: RequestBody) -> Response {
            let handler = match body {
                $(RequestBody::$name(mut $request) => apis!(@run $name {
                    $(_ = $first;)?
                    apis!(@authorize $context, $scope $($operation, $denial)?);
                    $handler.into_response($context)
                }),)*
            };
            handler.await
        }
    };
    // Large batches are frequent too, and run without an allocation of their own.
    (@run Produce $body:block) => { return $body };
    (@run $name:ident $body:block) => { boxed(move || async move { $body }) };
    (@authorize $context:ident, Nothing) => {};
    (@authorize $context:ident, PerResource) => {};
    (@authorize $context:ident, Cluster $operation:ident, $denial:expr) => {
        if $context.authorize(Operation::$operation, Resource::CLUSTER).is_err() {
            return $denial.into_response($context);
        }
    };
}
pub(super) use apis;
