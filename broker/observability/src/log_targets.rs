//! Former log targets, which filters accept as aliases of the modules that now write their messages.
//!
//! A log target is a module path, so moving a module or its last message needs a row here. A directive for a
//! current target overrides an alias of it, and a longer alias overrides a shorter one.

/// Each former target with its successors. Sorted, so that a module precedes its submodules.
const FORMER_TARGETS: &[(&str, &[&str])] = &[
    ("ottla_operator::cluster::apply", &["ottla_operator::events"]),
    ("ottla_operator::cluster::going", &["ottla_operator::cluster::termination"]),
    ("ottla_operator::http", &["ottla_observability::http"]),
    ("ottla_operator::outcome", &["ottla_operator::results"]),
    ("ottla_operator::topics", &["ottla_operator::dependents"]),
    ("ottla_server::api::partitions::describe_log_dirs", &["ottla_server::api::context"]),
    (
        "ottla_server::background",
        &["ottla_server::replicas::maintenance", "ottla_server::replicas::reporter"],
    ),
    ("ottla_server::bootstrap::seeds", &["ottla_server::config::seeds"]),
    (
        "ottla_server::cluster",
        &[
            "ottla_server::api::inter_broker",
            "ottla_server::bootstrap::discovery",
            "ottla_server::bootstrap::founding_vote",
            "ottla_server::config::seeds",
            "ottla_server::membership::isolation",
        ],
    ),
    ("ottla_server::cluster::discover", &["ottla_server::bootstrap::discovery"]),
    ("ottla_server::cluster::isolation", &["ottla_server::membership::isolation"]),
    ("ottla_server::cluster::promise", &["ottla_server::bootstrap::founding_vote"]),
    ("ottla_server::cluster::targets", &["ottla_server::config::seeds"]),
    ("ottla_server::groups::load", &["ottla_server::coordinator::load", "ottla_server::groups::shard::load"]),
    ("ottla_server::handlers", &["ottla_server::api"]),
    (
        "ottla_server::handlers::alter_replica_log_dirs",
        &["ottla_server::api::partitions::alter_replica_log_dirs"],
    ),
    ("ottla_server::handlers::cluster_admin", &["ottla_server::api::cluster::cluster_admin"]),
    ("ottla_server::handlers::context", &["ottla_server::api::context"]),
    ("ottla_server::handlers::delete_records", &["ottla_server::api::records::delete_records"]),
    ("ottla_server::handlers::describe_log_dirs", &["ottla_server::api::context"]),
    ("ottla_server::handlers::fetch", &["ottla_server::api::records::fetch"]),
    ("ottla_server::handlers::fetch::follower", &["ottla_server::api::records::fetch::follower"]),
    ("ottla_server::handlers::list_offsets", &["ottla_server::api::records::list_offsets"]),
    ("ottla_server::handlers::produce", &["ottla_server::api::records::produce"]),
    ("ottla_server::http", &["ottla_observability::http", "ottla_server::observability::http"]),
    ("ottla_server::http::routes", &["ottla_server::observability::http::routes"]),
    (
        "ottla_server::lifecycle",
        &[
            "ottla_server::membership::controlled_shutdown",
            "ottla_server::membership::lifecycle",
            "ottla_storage::dirs::previous_run",
        ],
    ),
    ("ottla_server::logging", &["ottla_server::observability::logging"]),
    ("ottla_server::logging::levels", &["ottla_server::observability::logging::levels"]),
    ("ottla_server::membership::identity", &["ottla_storage::dirs::previous_run"]),
    ("ottla_server::metadata::remote", &["ottla_server::metadata::controller_client"]),
    ("ottla_server::net", &["ottla_server::network"]),
    ("ottla_server::net::connection", &["ottla_server::network::disconnect"]),
    ("ottla_server::net::listener", &["ottla_server::network::listener"]),
    ("ottla_server::observability::metrics", &["ottla_server::metrics"]),
    ("ottla_server::peers", &["ottla_server::rpc"]),
    ("ottla_server::peers::link", &["ottla_server::rpc::handshake", "ottla_server::rpc::outage"]),
    ("ottla_server::rack", &["ottla_server::bootstrap::rack"]),
    ("ottla_server::recovery", &["ottla_server::metadata::notes"]),
    ("ottla_server::recovery::notes", &["ottla_server::metadata::notes"]),
    ("ottla_server::replicator", &["ottla_server::fetcher"]),
    (
        "ottla_server::replicator::stream",
        &[
            "ottla_server::fetcher::effects",
            "ottla_server::fetcher::replica_fetcher",
            "ottla_server::fetcher::truncation",
        ],
    ),
    ("ottla_server::start", &["ottla_server::bootstrap::quorum", "ottla_server::broker"]),
    ("ottla_server::start::metadata", &["ottla_server::bootstrap::quorum"]),
    ("ottla_server::tls::client_only", &["ottla_server::tls::logging"]),
    ("ottla_server::tls::reload", &["ottla_server::tls::logging"]),
    ("ottla_server::transactions::metrics", &["ottla_server::observability::limits"]),
    ("ottla_storage::dirs::housekeeping", &["ottla_storage::dirs::shutdown"]),
    ("ottla_storage::dirs::log_dir", &["ottla_storage::log_dir"]),
    ("ottla_storage::log::clean", &["ottla_storage::log::swap"]),
    ("ottla_storage::log::producers", &["ottla_storage::log::parts::snapshots"]),
    ("ottla_storage::log::truncate", &["ottla_storage::log::parts::deleted_files"]),
    ("ottla_storage::segment_lookup", &["ottla_storage::segment::lookup"]),
];

/// The `(former, successor)` pairs, in the order in which a later one overrides an earlier one.
pub fn aliases() -> impl Iterator<Item = (&'static str, &'static str)> {
    FORMER_TARGETS
        .iter()
        .flat_map(|(former, successors)| successors.iter().map(|successor| (*former, *successor)))
}

/// Precedes the directives of an `EnvFilter` with a copy for each successor of a former target.
#[must_use]
pub fn with_successors(directives: &str) -> String {
    let copies = aliases().flat_map(|(former, successor)| {
        let suffixes =
            directives.split(',').filter_map(move |directive| directive.trim().strip_prefix(former));
        suffixes
            .filter(|suffix| suffix.is_empty() || suffix.starts_with(['=', '[']))
            .map(move |suffix| format!("{successor}{suffix},"))
    });
    copies.chain([directives.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_targets_are_sorted_and_distinct() {
        assert!(FORMER_TARGETS.is_sorted_by(|(first, _), (second, _)| first < second));
    }

    #[test]
    fn a_copy_keeps_the_span_and_the_level() {
        for suffix in ["", "=debug", "[reconcile]=off"] {
            let directives = format!("warn,ottla_operator::outcome{suffix}");
            assert_eq!(with_successors(&directives), format!("ottla_operator::results{suffix},{directives}"));
        }
    }

    #[test]
    fn other_directives_are_unchanged() {
        for directives in ["", "info", "ottla_operator=debug", "ottla_server::network=debug,kube=off"] {
            assert_eq!(with_successors(directives), directives);
        }
    }
}
