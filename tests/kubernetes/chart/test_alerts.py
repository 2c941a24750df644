"""With promtool: no alert fires on a healthy day, and each fires alone, with the right words, on the series of its incident."""

import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[3]
RULE_FILE = ROOT / "charts" / "ottla" / "files" / "rules.yaml"
RULES = {rule["alert"]: rule for group in yaml.safe_load(RULE_FILE.read_text())["groups"] for rule in group["rules"]}
BROKERS, DAY = 20, 24 * 60
# The minutes of a rolling restart that takes two minutes for each broker.
ROLL = range(60, 60 + 2 * BROKERS)


def series(name, /, **labels):
    """A series of cluster prod."""
    return name + "{" + ",".join(f'{key}="{value}"' for key, value in {"namespace": "shop", "cluster": "prod", **labels}.items()) + "}"


def produce_bucket(bound):
    """A bucket of the histogram of Produce latency."""
    return series("ottla_request_duration_seconds_bucket", api="Produce", stage="total", le=bound)


def restarts(minute):
    """The number of brokers whose restart has begun."""
    return sum(begin <= minute for begin in ROLL[::2])


def healthy_broker(broker):
    """Series, each with a constant or a function of the minute."""
    down = ROLL[2 * broker:2 * broker + 2]
    return {
        series("up", broker=broker): lambda minute: minute not in down,
        series("process_start_time_seconds", broker=broker): lambda minute: down.stop * 60 * (minute >= down.stop),
        series("ottla_broker_fenced", id=broker): lambda minute: minute in down,
        series("ottla_follower_lag_seconds", follower=broker): lambda minute: 60 if down.start <= minute < down.stop + 6 else 0.01,
    }


def certificate(days_ago, days_left, subject="CN=broker"):
    """The validity of a certificate, relative to the start of the test."""
    labels = {"broker": 1, "listener": "TLS", "store": "keystore", "subject": subject}
    return {
        series("ottla_tls_certificate_not_before_timestamp_seconds", **labels): -86_400 * days_ago,
        series("ottla_tls_certificate_expiration_timestamp_seconds", **labels): 86_400 * days_left,
    }


RELOAD_FAILED = series("ottla_tls_reload_failed", broker=1, listener="TLS")
LIST_EXPIRY = series("ottla_tls_crl_expiration_timestamp_seconds", broker=1, listener="TLS")
FREE = series("ottla_data_dir_free_bytes", broker=1, dir="/d")
DAMAGED, OFFLINE = (series(name, broker=1) for name in ("ottla_damaged_logs_total", "ottla_offline_replicas"))
QUEUE = {"group": "workers", "topic": "jobs"}
BACKLOG = series("ottla_share_group_records", state="available", **QUEUE)
WORKERS = series("ottla_group_members", group="workers")
GIVEN_UP = series("ottla_share_group_dead_records_total", **QUEUE)
LETTER_FAILURES, STATE_FAILURES, QUEUE_MEMORY = (
    series(f"ottla_share_{name}", broker=1) for name in ("dead_letter_failures_total", "state_failures_total", "memory_bytes"))
REMOVED = series("ottla_share_outcomes_total", broker=1, outcome="removed")
RETAINED = series("ottla_share_retained_ratio", broker=1, topic="jobs")
KEPT = series("ottla_share_large_backlog_bytes", broker=1, **QUEUE)
BLOCKED = series("ottla_share_group_blocked", broker=1, group="workers")
OLD = {"mirror": "old"}


def mirror(name, **labels):
    """A series of the mirror old."""
    return series(f"ottla_mirror_{name}", **OLD, **labels)


def tier(name, broker=1):
    """A series of a broker that has a bucket."""
    return series(f"ottla_tier_{name}", broker=broker)


BACKUP_AGE = series("ottla_backup_age_seconds", broker="1")
DISKS_LAST = tier("disk_full_seconds", broker=2)


def at_risk(cause, kind="zone", name="z1"):
    """The series of a loss that the cluster would not survive."""
    return series("ottla_failure_domain_at_risk", broker=1, kind=kind, name=name, cause=cause)


HEALTHY = {
    # The disks hold an hour of records, and the bucket is briefly away.
    DISKS_LAST: 3600,
    **{tier(name): lambda minute: minute == 200 for name in ("bucket_failing", "blocked_partitions", "upkeep_failing")},
    **{tier(name): 0 for name in ("read_only", "damaged_partitions", "history_unreadable")},
    BACKUP_AGE: 120,
    # A restart degrades the cluster, and displaces new replicas for a while. Other risks cannot be repaired.
    at_risk("degraded"): lambda minute: 1 if minute in ROLL else None,
    at_risk("displaced"): lambda minute: 1 if 70 <= minute < 80 else None,
    **{at_risk(cause): 1 for cause in ("too_few_zones", "replication_factor", "allowed_racks", "chosen_voters")},
    at_risk("too_few_brokers", "broker", "1"): 1,
    # The mirror catches up, is paused for a maintenance of its source, is promoted, and then loses its source.
    mirror("partitions", state="MIRRORING"): lambda minute: 6 * (minute < 300 or 400 <= minute < 800),
    mirror("partitions", state="DRAINING"): lambda minute: 6 * (800 <= minute < 802),
    mirror("partitions", state="FAILED"): 0,
    mirror("source_up"): lambda minute: not (minute == 200 or 350 <= minute < 390 or minute > 900),
    mirror("lag_seconds", topic="orders"): lambda minute: 900 * (minute < 10 or 305 <= minute < 405),
    mirror("offsets_age_seconds"): lambda minute: 900 if 305 <= minute < 400 or minute > 810 else 2,
    mirror("skipped_offsets_total"): 0,
    mirror("late_records", topic="orders"): 0,
    mirror("warnings"): lambda minute: minute == 200,
    **{name: value for broker in range(BROKERS) for name, value in healthy_broker(broker).items()},
    series("ottla_active_controller", broker=0): lambda minute: minute < ROLL.start,
    series("ottla_active_controller", broker=1): lambda minute: minute > ROLL.start,
    series("ottla_offline_partitions"): 0,
    series("ottla_under_min_isr_partitions"): 0,
    series("ottla_under_replicated_partitions"): lambda minute: 6 * (minute in ROLL),
    series("ottla_unclean_leader_elections_total", broker=1): 0,
    series("ottla_request_errors_total", api="Produce", error="NOT_LEADER_OR_FOLLOWER"): restarts,
    series("ottla_request_errors_total", api="Produce", error="NOT_ENOUGH_REPLICAS"): restarts,
    series("ottla_request_errors_total", api="Produce", error="CONCURRENT_TRANSACTIONS"): lambda minute: minute,
    series("ottla_leader_elections_total", broker=1): restarts,
    series("ottla_request_errors_total", api="Produce", error="MESSAGE_TOO_LARGE"): lambda minute: minute > 500,
    produce_bucket("1"): lambda minute: 1000 * minute,
    produce_bucket("5"): lambda minute: 1001 * minute,
    produce_bucket("+Inf"): lambda minute: 1001 * minute,
    series("ottla_group_lag_seconds", group="billing"): lambda minute: 900 if 200 <= minute < 204 else 2,
    series("ottla_group_lag_seconds", group="console-consumer-7"): lambda minute: 60 * minute,
    series("ottla_group_state", group="billing", state="PreparingRebalance"): lambda minute: 1 if 200 <= minute < 204 else None,
    # The queue is busy, works off a burst for hours, and is then idle, at last without consumers.
    BACKLOG: lambda minute: 5 + minute % 3 if minute < 300 else max(0, 600 - minute),
    WORKERS: lambda minute: 0 if 200 <= minute < 204 or minute > 900 else 3,
    GIVEN_UP: lambda minute: 7 * (minute < 1000),
    LETTER_FAILURES: lambda minute: minute > 70,
    STATE_FAILURES: restarts,
    QUEUE_MEMORY: 500,
    series("ottla_limit_used_ratio", broker=1, limit="offsets"): 0.7,
    series("ottla_memory_refusals_total", broker=1, use="offsets"): 3,
    REMOVED: 0,
    series("ottla_share_outcomes_total", broker=1, outcome="accepted"): lambda minute: minute,
    RETAINED: lambda minute: 0.9 if 300 <= minute < 303 else 0.5,
    BLOCKED: lambda minute: minute == 300,
    series("ottla_group_lag_seconds", group="console-share-consumer"): lambda minute: 60 * minute,
    series("ottla_share_memory_limit_bytes", broker=1): 1000,
    FREE: lambda minute: 800 - minute % 60,
    series("ottla_data_dir_total_bytes", broker=1, dir="/d"): 1000,
    series("ottla_data_dir_offline", broker=1, dir="/d"): 0,
    DAMAGED: 0,
    series("ottla_records_set_aside_total", broker=1): 0,
    series("ottla_cleanup_paused", broker=1): 0,
    OFFLINE: 0,
    **{series(f"ottla_{name}", broker=1): 0 for name in ("groups_left_out", "share_groups_left_out", "cleaner_uncleanable_partitions")},
    series("ottla_data_dir_full", broker=1, dir="/d"): 0,
    series("ottla_request_memory_available_bytes", broker=1): lambda minute: minute % 3,
    series("process_open_fds", broker=1): 100,
    series("process_max_fds", broker=1): 1000,
    **certificate(300, 30),
    **certificate(1, 2, "CN=short-lived"),
    LIST_EXPIRY: 7 * 86_400,
    RELOAD_FAILED: lambda minute: minute == 70,
    series("ottla_operator_leader"): lambda minute: minute != 50,
    series("ottla_operator_restarts_total"): restarts,
    series("ottla_operator_roll_waiting", reason="BrokerNotBack"): lambda minute: minute in ROLL,
    series("ottla_operator_reconcile_errors_total", kind="Cluster", reason="kubernetes"): lambda minute: minute // 60,
    series("ottla_operator_topics_not_ready"): lambda minute: minute < 3,
    **{series("ottla_operator_cluster_problem", problem=problem): 0 for problem in ("down", "not_ready", "stalled", "claim_deleted", "ca_lost", "volume_limit")},
}


def partitions(state):
    """Four partitions of the topic invoices are in that state."""
    return {series(f"ottla_{state}_partitions"): 4, series("ottla_topic_unhealthy_partitions", topic="invoices", state=state): 4}


def counter(minute):
    """A counter that rises steadily."""
    return minute


def operation(name):
    """The work that an operation of the operator has left."""
    return series("ottla_operator_operation_remaining", operation=name)


COPIED = series("ottla_move_copied_offsets", broker=1, follower=4)
NOT_READY = series("ottla_operator_cluster_problem", problem="not_ready")
TRANSACTION = {"topic": "invoices", "partition": "3", "producer_id": "7", "start_offset": "120"}
DISK = {"broker": "1", "dir": "/d"}
# The alert, the minutes after which it fires, the series that differ from a healthy day, its further labels, and its summary.
INCIDENTS = [
    ("ClusterDown", 2, {series("up", broker=broker): 0 for broker in range(BROKERS)}, {}, "No broker of cluster prod responds"),
    ("ClusterDown", 2, {**{name: None for name in HEALTHY if "operator" not in name}, series("ottla_operator_cluster_problem", problem="down"): 1},
     {}, "No broker of cluster prod responds"),
    ("PartitionsOffline", 1, partitions("offline"), {}, "4 partitions of cluster prod offline; topic invoices"),
    ("PartitionsUnderMinIsr", 1, partitions("under_min_isr"), {}, "4 partitions of cluster prod below min.insync.replicas, refusing acks=all; topic invoices"),
    ("PartitionsUnderReplicated", 10, partitions("under_replicated"), {}, "4 partitions of cluster prod under-replicated; topic invoices"),
    ("BrokersFenced", 6, {series("ottla_broker_fenced", id=3): 1, series("ottla_follower_lag_seconds", follower=3): 60}, {"id": "3"},
     "Broker 3 of cluster prod is fenced"),
    ("FollowerSlow", 5, {series("ottla_follower_lag_seconds", follower=2): 1.8}, {"follower": "2"}, "Broker 2 of cluster prod is a slow follower, 1.8s behind its leaders"),
    ("MoveStalled", 35, {COPIED: lambda minute: min(minute, 20)}, {"follower": "4"},
     "Broker 4 of cluster prod does not copy the replicas that are moving to it"),
    *(("UncleanLeaderElection", minutes, {series("ottla_unclean_leader_elections_total", broker=1): value}, {},
       "Cluster prod has elected a leader that may lack acknowledged records") for minutes, value in ((1, 1), (31, lambda minute: minute > 30))),
    *(("RecordsSetAside", minutes, {series("ottla_records_set_aside_total", broker=1): value}, {"broker": "1"},
       "Broker 1 of cluster prod has set committed records aside") for minutes, value in ((1, 4), (91, lambda minute: minute > 90))),
    ("CleanupPaused", 15, {series("ottla_cleanup_paused", broker=1): 1}, {}, "Retention and compaction of cluster prod are paused"),
    ("ConsumerLag", 5, {series("ottla_group_lag_seconds", group="billing"): 900}, {"group": "billing"}, "Group billing of cluster prod is lagging by 15m 0s"),
    ("ConsumerLag", 5, {series("ottla_group_lag_seconds", group="billing"): 900,
                        series("ottla_group_topic_lag_seconds", group="billing", topic="orders"): 900,
                        series("ottla_group_topic_lag_seconds", group="billing", topic="refunds"): 2},
     {"group": "billing"}, "Group billing of cluster prod is lagging by 15m 0s; topic orders"),
    ("RecordsMissed", 1, {series("ottla_group_missed_records", group="billing"): 90}, {"group": "billing"},
     "Group billing of cluster prod has missed records"),
    *(("GroupsLeftOut", 5, {series(name, broker=1): 3}, {"broker": "1"}, "Broker 1 of cluster prod does not measure the lag of all groups")
      for name in ("ottla_groups_left_out", "ottla_share_groups_left_out")),
    ("CompactionFailed", 5, {series("ottla_cleaner_uncleanable_partitions", broker=1): 2}, {"broker": "1"},
     "Broker 1 of cluster prod cannot compact 2 logs, which grow without limit"),
    ("RebalanceStuck", 10, {series("ottla_group_state", group="billing", state="PreparingRebalance"): 1}, {"group": "billing"},
     "Group billing of cluster prod is stuck in a rebalance"),
    *(("QueueStalled", 16, {BACKLOG: value}, QUEUE, "Share group workers of cluster prod does not reduce its backlog in jobs")
      for value in (40, counter)),
    ("QueueWithoutConsumers", 16, {BACKLOG: 40, WORKERS: 0}, QUEUE, "Share group workers of cluster prod has no consumer for 40 records of jobs"),
    ("QueueRecordsGivenUp", 6, {GIVEN_UP: lambda minute: minute > 5}, QUEUE, "Share group workers of cluster prod has given up records of jobs"),
    *(("QueueJobsRemoved", minutes, {REMOVED: value}, {}, "Cluster prod has removed jobs that a share group had not finished")
      for minutes, value in ((1, 10), (31, lambda minute: minute > 30))),
    ("QueueRetentionNearLimit", 5, {RETAINED: 0.85}, {"topic": "jobs"}, "Topic jobs of cluster prod uses 85% of its space for unfinished jobs"),
    ("QueueKeepsMuch", 5, {KEPT: 2 << 30}, QUEUE, "Queue workers of cluster prod keeps much of topic jobs: 2GiB on a broker"),
    ("QueueBlocked", 5, {BLOCKED: 1}, {"group": "workers"}, "A limit of a broker blocks share group workers of cluster prod"),
    ("DeadLettersFail", 12, {LETTER_FAILURES: counter}, {"broker": "1"}, "Broker 1 of cluster prod cannot write the dead letters of a share group"),
    ("QueueStateFails", 12, {STATE_FAILURES: counter}, {"broker": "1"}, "Broker 1 of cluster prod cannot store the state of share groups"),
    ("QueueMemoryLow", 5, {QUEUE_MEMORY: 750}, {"broker": "1"}, "Broker 1 of cluster prod uses 75% of its memory for share groups"),
    *((f"Mirror{name}", minutes, changed, OLD, f"Mirror old of cluster prod {summary}") for name, minutes, changed, summary in (
        ("Failed", 1, {mirror("partitions", state="FAILED"): 2}, "has failed partitions: 2"),
        ("SourceDown", 20, {mirror("source_up"): 0, mirror("lag_seconds", topic="orders"): 900, mirror("offsets_age_seconds"): 900},
         "cannot read its source"),
        ("Lag", 15, {mirror("lag_seconds", topic="orders"): 900}, "is 15m 0s behind"),
        ("OffsetsStale", 10, {mirror("offsets_age_seconds"): 900}, "does not copy committed offsets"),
        ("SkipsRecords", 7, {mirror("skipped_offsets_total"): lambda minute: minute > 5}, "has missed records that its source deleted"),
        ("PromotionStuck", 5, {mirror("partitions", state="DRAINING"): 6}, "does not finish promoting 6 partitions"),
        ("Incomplete", 30, {mirror("warnings"): 1}, "cannot copy some topics, settings, offsets or ACLs"))),
    ("MirrorLateRecords", 1, {mirror("late_records", topic="orders"): 3}, {**OLD, "topic": "orders"},
     "Mirror old of cluster prod has left 3 offsets of orders at its source"),
    *((name, minutes, {**changed, DISKS_LAST: seconds}, labels, f"{summary}; {forecast}")
      for name, minutes, changed, labels, summary in (
          ("BucketFails", 16, {tier("bucket_failing"): 1, tier("blocked_partitions"): 3, tier("upkeep_failing"): 1}, {"broker": "1"},
           "Broker 1 of cluster prod cannot use the bucket"),
          ("UploadsBlocked", 10, {tier("blocked_partitions"): 3}, {"broker": "1"}, "Tiered storage is blocked on broker 1 of cluster prod for 3 partitions"),
          ("BucketReadOnly", 15, {tier("read_only"): 1}, {}, "Cluster prod only reads its bucket, and uploads nothing"))
      for seconds, forecast in ((36_000, "the disks last 10h 0m 0s"), (None, "how long the disks last is unknown"))),
    *(("DiskFillsWithoutUploads", 2, {tier(cause): 1}, {}, "Uploads of cluster prod have stopped, and a disk may be full in 1h 0m 0s")
      for cause in ("bucket_failing", "blocked_partitions", "read_only")),
    ("BucketDamaged", 1, {tier("damaged_partitions"): 2}, {"broker": "1"},
     "Broker 1 of cluster prod has found damage of 2 partitions in the bucket"),
    ("BucketUpkeepFails", 15, {tier("upkeep_failing"): 1}, {"broker": "1"},
     "Broker 1 of cluster prod cannot keep the bucket up to date"),
    ("HistoryUnreadable", 5, {tier("history_unreadable"): 1}, {"broker": "1"},
     "Broker 1 of cluster prod cannot read old records from the bucket"),
    ("BackupOverdue", 5, {BACKUP_AGE: 3600}, {}, "The backup of cluster prod is 1h 0m 0s old"),
    ("TransactionHangs", 1, {series("ottla_late_transaction_idle_seconds", **TRANSACTION): 1300}, TRANSACTION,
     "Partition invoices-3 of cluster prod has a late transaction of producer 7 at offset 120"),
    ("NoController", 1, {series("ottla_active_controller", broker=0): 0}, {}, "Cluster prod has 0 active controllers"),
    ("NoController", 1, {series("ottla_active_controller", broker=1): 1}, {}, "Cluster prod has 2 active controllers"),
    *(("ZoneLossNotTolerated", 30, {at_risk(cause): 1}, {"cause": cause}, f"Cluster prod would not survive the loss of a zone ({cause})")
      for cause in ("voters", "displaced", "assignment")),
    ("BrokerUnreachable", 3, {series("up", broker=1): 0}, {"broker": "1"}, "Broker 1 of cluster prod does not answer Prometheus"),
    ("BrokerRestarts", 4, {series("process_start_time_seconds", broker=1): counter}, {"broker": "1"}, "Broker 1 of cluster prod restarted 4 times in half an hour"),
    ("DiskFailed", 1, {series("ottla_data_dir_offline", **DISK): 1}, DISK, "Log directory /d of broker 1 of cluster prod is offline"),
    *(("LogDamaged", minutes, changed, {"broker": "1"}, "Broker 1 of cluster prod has found a damaged log")
      for minutes, changed in ((1, {DAMAGED: 1}), (71, {DAMAGED: lambda minute: minute > 70}), (90, {DAMAGED: 1, OFFLINE: 1}))),
    ("DiskFull", 1, {series("ottla_data_dir_full", **DISK): 1}, DISK, "Log directory /d of broker 1 of cluster prod is full"),
    ("DiskAlmostFull", 5, {FREE: 50}, DISK, "Broker 1 of cluster prod has 5% of its disk left"),
    ("DiskFillsUp", 62, {FREE: lambda minute: 399 - minute}, DISK, "The disk of broker 1 of cluster prod will be full within a day at this rate"),
    ("ProduceSlow", 12, {produce_bucket("1"): 0}, {}, "One in a hundred produce requests to cluster prod takes over 4.96s"),
    ("ProduceFails", 7, {series("ottla_request_errors_total", api="Produce", error="MESSAGE_TOO_LARGE"): counter,
                         series("ottla_topic_failed_produce_requests_total", topic="orders"): counter},
     {"error": "MESSAGE_TOO_LARGE"}, "Producers of cluster prod are refused with MESSAGE_TOO_LARGE; topic orders"),
    ("ProduceFails", 7, {series("ottla_request_errors_total", api="Produce", error="NOT_ENOUGH_REPLICAS"): counter},
     {"error": "NOT_ENOUGH_REPLICAS"}, "Producers of cluster prod are refused with NOT_ENOUGH_REPLICAS"),
    ("RequestMemoryExhausted", 5, {series("ottla_request_memory_available_bytes", broker=1): 0}, {"broker": "1"},
     "Broker 1 of cluster prod has no memory left for requests"),
    ("LimitNear", 5, {series("ottla_limit_used_ratio", broker=1, limit="offsets"): 0.85}, {"broker": "1", "limit": "offsets"},
     "Broker 1 of cluster prod uses 85% of its limit for offsets"),
    ("MemoryRefusals", 2, {series("ottla_memory_refusals_total", broker=1, use="offsets"): counter}, {"broker": "1", "use": "offsets"},
     "Broker 1 of cluster prod has run out of memory for offsets"),
    ("FileDescriptorsLow", 5, {series("process_open_fds", broker=1): 900}, {"broker": "1"}, "Broker 1 of cluster prod uses 90% of its file descriptors"),
    ("CertificateExpiring", 10, certificate(80, 10), {"listener": "TLS", "store": "keystore", "subject": "CN=broker"},
     "Certificate CN=broker of listener TLS in cluster prod expires in 9d 23h 50m 0s"),
    ("CertificateReloadFails", 10, {RELOAD_FAILED: 1}, {"broker": "1", "listener": "TLS"},
     "Listener TLS of broker 1 of cluster prod has a problem with its certificates"),
    ("RevocationListExpired", 10, {LIST_EXPIRY: -1}, {"listener": "TLS"},
     "A revocation list of listener TLS in cluster prod has expired"),
    ("OperatorAway", 5, {series("ottla_operator_leader"): 0}, {"namespace": None, "cluster": None}, "No Ottla operator is active"),
    ("OperatorNotReady", 5, {series("ottla_operator_ready"): 0}, {"cluster": None}, "The operator cannot watch its resources or its Lease"),
    ("OperatorErrors", 15, {series("ottla_operator_reconcile_errors_total", kind="Cluster", reason="forbidden"): counter},
     {"cluster": None, "kind": "Cluster", "reason": "forbidden"}, "The operator fails to reconcile Cluster resources (forbidden)"),
    ("ClusterNotReady", 10, {series("ottla_operator_cluster_problem", problem="not_ready"): 1}, {}, "Cluster prod is not Ready"),
    ("ClusterStalled", 10, {series("ottla_operator_cluster_problem", problem="stalled"): 1}, {}, "The spec of cluster prod cannot be applied"),
    ("VolumeLimitReached", 5, {series("ottla_operator_cluster_problem", problem="volume_limit"): 1}, {}, "A volume of cluster prod is filling up and cannot grow"),
    ("ClaimDeleted", 1, {series("ottla_operator_cluster_problem", problem="claim_deleted"): 1}, {}, "A volume claim of cluster prod was deleted"),
    ("CaLost", 1, {series("ottla_operator_cluster_problem", problem="ca_lost"): 1}, {}, "The Secret of a CA of cluster prod was deleted"),
    ("TopicNotReady", 15, {series("ottla_operator_topics_not_ready"): 5}, {}, "5 Topics of cluster prod are not Ready"),
    ("UserNotReady", 15, {series("ottla_operator_users_not_ready"): 5}, {}, "5 Users of cluster prod are not Ready"),
    ("GroupNotReady", 15, {series("ottla_operator_groups_not_ready"): 5}, {}, "5 Groups of cluster prod are not Ready"),
    ("MirrorNotReady", 15, {series("ottla_operator_mirrors_not_ready"): 2}, {}, "2 Mirrors of cluster prod are not Ready"),
    ("RollWaits", 30, {series("ottla_operator_roll_waiting", reason="Quorum"): 1}, {"reason": "Quorum"}, "The rolling restart of cluster prod is blocked: Quorum"),
    ("OperationWaits", 45, {operation("ScaleDown"): lambda minute: max(2, 12 - minute)}, {"operation": "ScaleDown"},
     "The operation ScaleDown of cluster prod makes no progress"),
]


def evaluate(folder, inputs, minutes, fired, **checks):
    """Runs the rules over the first minutes of `inputs`, and checks which alerts have fired at any time."""
    def values(value):
        samples = (value(minute) if callable(value) else value for minute in range(minutes + 1))
        return " ".join("stale" if sample is None else str(float(sample)) for sample in samples)

    firing = {"expr": 'group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[2d]))', "eval_time": f"{minutes}m",
              "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in fired]}
    test = {"interval": "1m", "input_series": [{"series": name, "values": values(value)} for name, value in inputs.items()],
            "promql_expr_test": [firing], **checks}
    (folder / "test.yaml").write_text(yaml.dump({"rule_files": [str(RULE_FILE)], "tests": [test]}, Dumper=yaml.CSafeDumper))
    done = subprocess.run(["promtool", "test", "rules", folder / "test.yaml"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_no_alert_fires_on_a_day_with_a_rolling_restart(tmp_path):
    evaluate(tmp_path, HEALTHY, DAY, fired=[])


@pytest.mark.parametrize("incident", INCIDENTS, ids=lambda incident: incident[0])
def test_an_incident_raises_its_alert_and_no_other(tmp_path, incident):
    name, minutes, changed, labels, summary = incident
    rule = RULES[f"Ottla{name}"]
    labels = {key: value for key, value in {"namespace": "shop", "cluster": "prod", **rule["labels"], **labels}.items() if value}
    expected = {"exp_labels": labels, "exp_annotations": {**rule["annotations"], "summary": summary}}
    check = {"alertname": rule["alert"], "eval_time": f"{minutes}m", "exp_alerts": [expected]}
    evaluate(tmp_path, {**HEALTHY, **changed}, minutes, fired=[rule["alert"]], alert_rule_test=[check])


def queue(workers, due=0, age=0, **records):
    """The series of a queue whose brokers report due jobs. Those of HEALTHY and INCIDENTS do not, like 0.4.0."""
    states = {series("ottla_share_group_records", state=state, **QUEUE): records.get(state, 0) for state in ("available", "in_flight", "delayed")}
    ages = {series(name, group="workers"): age for name in ("ottla_group_lag_seconds", "ottla_share_group_oldest_due_seconds")}
    return {**states, **ages, WORKERS: workers, series("ottla_share_group_due_records", group="workers"): due}


QUEUES = {
    "overdue beside workers": (queue(3, available=40, due=40, age=900), ["OttlaConsumerLag", "OttlaQueueStalled"]),
    "overdue without workers": (queue(0, available=40, due=40, age=900), ["OttlaConsumerLag", "OttlaQueueWithoutConsumers"]),
    "paused beside workers": (queue(3, available=counter), []),
    "paused and scaled to zero": (queue(0, available=counter), []),
    "delayed": (queue(0, delayed=1000), []),
    "jobs run for hours": (queue(3, in_flight=3), []),
    "long jobs fill the limit": (queue(3, in_flight=2, available=40, age=900), []),
    "a long job holds its key while others flow": (queue(3, in_flight=2, available=counter, due=1, age=0.2), []),
    "empty and scaled to zero": (queue(0), []),
}


@pytest.mark.parametrize("case", QUEUES)
def test_only_overdue_jobs_raise_the_alerts_about_a_backlog(tmp_path, case):
    inputs, fired = QUEUES[case]
    evaluate(tmp_path, {series("ottla_operator_leader"): 1, **inputs}, 120, fired)


def node_drains(is_restarting):
    """Twenty restarts without the operator, during which some replica is always out of sync."""
    permits = {series("ottla_broker_restarting", id=broker): lambda minute, broker=broker: is_restarting(broker, minute) for broker in range(BROKERS)}
    return {**HEALTHY, **permits, series("ottla_operator_restarts_total"): 0, series("ottla_operator_roll_waiting", reason="BrokerNotBack"): 0}


def test_a_rolling_restart_without_the_operator_raises_no_alert(tmp_path):
    evaluate(tmp_path, node_drains(lambda broker, minute: minute in ROLL[2 * broker:2 * broker + 2]), ROLL.start + 16, fired=[])


def test_a_broker_that_keeps_its_permit_does_not_silence_the_alerts(tmp_path):
    inputs = node_drains(lambda broker, minute: broker == 0 and minute in ROLL)
    evaluate(tmp_path, inputs, ROLL.start + 16, fired=["OttlaPartitionsUnderReplicated"])


def test_an_outage_during_a_rolling_restart_raises_its_alert(tmp_path):
    outage = {series("ottla_under_min_isr_partitions"): lambda minute: minute > 62}
    evaluate(tmp_path, {**HEALTHY, **outage}, 65, fired=["OttlaPartitionsUnderMinIsr"])


@pytest.mark.parametrize("progress", [
    {operation("Rebalance"): lambda minute: 60 - minute // 20},
    {operation("Spread"): 1, COPIED: counter, series("ottla_move_copied_offsets", broker=2, follower=4): 0},
    {operation("Drain"): 1, COPIED: 7, series("ottla_move_throttled", broker=1, follower=4): 1},
], ids=["partitions finish", "one large partition is copied while another waits", "a copy waits for a low throttle"])
def test_an_operation_that_makes_progress_raises_no_alert(tmp_path, progress):
    evaluate(tmp_path, {**HEALTHY, **progress}, 45, fired=[])


@pytest.mark.parametrize("changed,fired", [
    ({}, []),
    (partitions("under_min_isr"), ["OttlaClusterNotReady", "OttlaPartitionsUnderMinIsr"]),
    (partitions("offline"), ["OttlaClusterNotReady", "OttlaPartitionsOffline"]),
    ({series("ottla_active_controller", broker=0): 0}, ["OttlaClusterNotReady", "OttlaNoController"]),
])
def test_a_missing_broker_is_critical_only_if_clients_suffer(tmp_path, changed, fired):
    missing = {NOT_READY: 1, series("ottla_broker_fenced", id=3): 1}
    evaluate(tmp_path, {**HEALTHY, **missing, **changed}, 12, fired=["OttlaBrokersFenced", *fired])


def test_a_controller_that_only_prometheus_cannot_reach_is_not_missing(tmp_path):
    hidden = {series("up", broker=0): 0, series("ottla_active_controller", broker=0): None, series("ottla_controller_session", broker=1): 1}
    evaluate(tmp_path, {**HEALTHY, **hidden}, 5, fired=["OttlaBrokerUnreachable"])


def test_every_alert_has_an_incident_and_links_to_its_runbook():
    assert {f"Ottla{incident[0]}" for incident in INCIDENTS} == set(RULES)
    runbooks = (ROOT / "docs" / "alerts.md").read_text()
    for name, rule in RULES.items():
        assert f"\n## {name}\n" in runbooks and rule["annotations"]["runbook"] == f"docs/alerts.md#{name.lower()}"
