#!/usr/bin/env python3
"""Writes the Grafana dashboards of the chart: charts/dashboards.py [--check]

A dashboard is a list of rows, and a row is a title with its panels. With --check nothing is
written; it fails if a file would change.
"""

import json
import sys
from pathlib import Path

FOLDER = Path(__file__).parent / "ottla" / "files" / "dashboards"
OF = 'namespace="$namespace", cluster="$cluster"'
DATASOURCE = {"type": "prometheus", "uid": "${datasource}"}
BROKER = "broker {{broker}}"


def gauge(metric, by="", labels="", how="sum"):
    """A metric of the selected cluster, aggregated by these labels."""
    return f"{how} by ({by}) ({metric}{{{OF}{labels}}})"


def rate(metric, by="broker", labels=""):
    """The increase per second of a counter of the selected cluster."""
    return f"sum by ({by}) (rate({metric}{{{OF}{labels}}}[$__rate_interval]))"


def zero_only_if(condition: str, expression: str, on: str = "") -> str:
    """Drops the zeros of a partial sum. Its positive values stay, as they are lower bounds."""
    return f"{expression} > 0 or {expression} and on ({on}) {condition}"


HAS_CONTROLLER = f"{gauge('ottla_active_controller')} > 0"
ALL_BROKERS_ANSWER = f"min(up{{{OF}}}) == 1"
LEADERS, PARTITIONS = gauge("ottla_leader_partitions"), gauge("ottla_partitions")
# Without a controller the number of partitions is 0, and these conditions do not hold.
ALL_LEADERS_ANSWER = f"{LEADERS} + {gauge('ottla_offline_partitions')} >= ({PARTITIONS} and on () {HAS_CONTROLLER})"
ALL_PARTITIONS_REPORT = f"{LEADERS} >= ({PARTITIONS} and on () {HAS_CONTROLLER})"


def total_rate(metric: str, by: str, labels: str = "") -> str:
    """The increase per second of a counter over all brokers."""
    return zero_only_if(ALL_BROKERS_ANSWER, rate(metric, by, labels))


def events(metric):
    """The number of rare events in the cluster, which a rate per second would make look negligible."""
    return zero_only_if(ALL_BROKERS_ANSWER, f"sum(increase({metric}{{{OF}}}[$__rate_interval]))")


def latency(share, api, by="stage", stage='="total"'):
    """A quantile of the duration of requests."""
    buckets = rate("ottla_request_duration_seconds_bucket", f"{by}, le", f', api="{api}", stage{stage}')
    return f"histogram_quantile({share}, {buckets})"


def top(expression):
    """The ten largest series."""
    return f"topk(10, {expression})"


def graph(title, unit, description, queries):
    """A time series panel; `queries` maps each legend to its expression."""
    targets = [{"datasource": DATASOURCE, "expr": expression, "legendFormat": legend, "refId": chr(65 + index)}
               for index, (legend, expression) in enumerate(queries.items())]
    return {"type": "timeseries", "title": title, "description": description, "datasource": DATASOURCE, "targets": targets,
            "fieldConfig": {"defaults": {"unit": unit, "min": 0}, "overrides": []}}


def stat(title, description, expression, colors=("green", "red")):
    """A current count, with the colors for 0, from 1 and from 2. An instant query shows no old value as current."""
    panel = graph(title, "none", description, {title: expression})
    panel["targets"][0]["instant"] = True
    steps = [{"color": color, "value": value} for color, value in zip(colors, (None, 1, 2))]
    panel["fieldConfig"]["defaults"]["thresholds"] = {"mode": "absolute", "steps": steps}
    # Grafana would show a missing value in the color of 0.
    unknown = {"match": "null", "result": {"text": "Unknown", "color": "text"}}
    panel["fieldConfig"]["defaults"]["mappings"] = [{"type": "special", "options": unknown}]
    return {**panel, "type": "stat", "options": {"reduceOptions": {"calcs": ["last"]}, "graphMode": "none"}}


def controller_stat(title, description, metric, *colors):
    """A count that only the active controller knows. Without one it has no value, instead of a reassuring zero."""
    return stat(title, description, f"sum({metric}{{{OF}}} and ottla_active_controller == 1)", *colors)


def isr_stat(title: str, description: str, metric: str, *colors: tuple[str, ...]) -> dict:
    """A sum over the leaders. It has no value without a controller, because no ISR can change then."""
    return stat(title, description, f"({zero_only_if(ALL_LEADERS_ANSWER, gauge(metric))}) and on () {HAS_CONTROLLER}", *colors)


CLUSTER = [
    ("Health", [
        stat("Active controllers", "Anything but 1 means that no leader can be elected. It is unknown while Prometheus misses only the controller.",
             f"{HAS_CONTROLLER} or {gauge('ottla_active_controller')} unless on () ottla_controller_session{{{OF}}} > 0", ("red", "green", "red")),
        controller_stat("Active brokers", "Brokers that are registered and unfenced.", "ottla_active_brokers", ("red", "text")),
        controller_stat("Fenced brokers", "Brokers that are down or cut off from the controller.", "ottla_fenced_brokers"),
        controller_stat("Offline partitions", "Partitions without a leader can be neither written nor read.", "ottla_offline_partitions"),
        isr_stat("Under min ISR", "Partitions whose leader refuses acks=all.", "ottla_under_min_isr_partitions"),
        isr_stat("Under-replicated", "Partitions with a leader and a replica out of sync.", "ottla_under_replicated_partitions", ("green", "orange")),
    ]),
    ("Where to look", [
        graph("Fenced brokers by id", "none", "A broker is at 1 while it is fenced.", {"broker {{id}}": gauge("ottla_broker_fenced", "id", how="max")}),
        graph("Follower lag in seconds", "s", "Measured by the leaders, so the highest line is the broker that delays acks=all.",
              {"broker {{follower}}": gauge("ottla_follower_lag_seconds", "follower", how="max")}),
        graph("Consumer lag in seconds", "s", "The age of the oldest unread record of the ten groups that are furthest behind.",
              {"{{group}}": top(gauge("ottla_group_lag_seconds", "group", how="max"))}),
    ]),
    ("Traffic", [
        graph("Records in", "ops", "Records that producers append each second.", {BROKER: rate("ottla_topic_messages_in_total")}),
        graph("Bytes in", "Bps", "Bytes from producers, as they are stored.", {BROKER: rate("ottla_topic_bytes_in_total")}),
        graph("Bytes out", "Bps", "Bytes to consumers, without replication.", {BROKER: rate("ottla_topic_bytes_out_total")}),
    ]),
    ("Latency and errors", [
        graph("Produce latency", "s", "The time from a complete request to its sent response.",
              {f"p{share * 100:g}": latency(share, "Produce") for share in (0.5, 0.99, 0.999)}),
        graph("Produce latency by stage, p99", "s", "Time in local is the leader's disk, in remote a follower, and in send the client.",
              {"{{stage}}": latency(0.99, "Produce", stage='!="total"')}),
        graph("Append latency by leader, p99", "s", "The local stage alone, so the highest line is the broker with the slow disk.",
              {BROKER: latency(0.99, "Produce", "broker", '="local"')}),
        graph("Fetch latency by stage, p99", "s", "Time in remote is normal: an idle fetch waits up to fetch.max.wait.ms.",
              {"{{stage}}": latency(0.99, "Fetch", stage='!="total"')}),
        graph("Requests", "ops", "The ten most frequent APIs.", {"{{api}}": top(total_rate("ottla_requests_total", "api"))}),
        graph("Errors", "ops", "NOT_LEADER_OR_FOLLOWER is routine during restarts; for refusals, the broker's log names the client.",
              {"{{api}} {{error}}": top(total_rate("ottla_request_errors_total", "api, error"))}),
    ]),
    ("Replication", [
        graph("Follower lag in records", "short", "The most records that a follower lacks in one partition.",
              {"broker {{follower}}": gauge("ottla_follower_lag_records", "follower", how="max")}),
        graph("ISR shrinks and expands", "short", "Outside restarts, both should be zero; otherwise a broker is flapping.",
              {change: events(f"ottla_isr_{change}_total") for change in ("shrinks", "expands")}),
        graph("Leader elections", "short", "An unclean election may have lost acknowledged records.",
              {"all": events("ottla_leader_elections_total"), "unclean": events("ottla_unclean_leader_elections_total")}),
        graph("Leaders", "none", "Leaders should be spread evenly; `ottla cluster elect-leaders` restores the preferred ones.",
              {BROKER: gauge("ottla_leader_partitions", "broker"),
               "not preferred": f"sum(ottla_not_preferred_leader_partitions{{{OF}}} and ottla_active_controller == 1)"}),
        graph("Replicas", "none", "Replicas on each broker; `ottla cluster rebalance` evens them out.", {BROKER: gauge("ottla_replica_partitions", "broker")}),
        graph("Replication traffic", "Bps", "Bytes that each broker fetches as a follower.", {BROKER: rate("ottla_topic_replication_bytes_in_total")}),
    ]),
    ("Disks", [
        graph("Disk used", "percentunit", "A broker with a full disk hands its leadership to others and falls out of sync.",
              {BROKER + " {{dir}}": f"1 - {gauge('ottla_data_dir_free_bytes', 'broker, dir')} / {gauge('ottla_data_dir_total_bytes', 'broker, dir')}"}),
        graph("Disk free", "bytes", "Space left for each log directory.", {BROKER + " {{dir}}": gauge("ottla_data_dir_free_bytes", "broker, dir")}),
        graph("Full or failed directories", "none", "A full directory recovers when there is space; a failed one needs a restart.",
              {f"{BROKER} {state}": gauge(f"ottla_data_dir_{state}", "broker") for state in ("full", "offline")}),
    ]),
    ("Brokers", [
        graph("Memory", "bytes", "Resident memory, without the page cache.", {BROKER: gauge("process_resident_memory_bytes", "broker")}),
        graph("CPU", "percentunit", "One fully used core is 100%.", {BROKER: rate("process_cpu_seconds_total")}),
        graph("Limits", "percentunit", "The fullest broker for each limit. At 100%, it refuses new applications.",
              {"{{limit}}": zero_only_if(ALL_BROKERS_ANSWER, gauge("ottla_limit_used_ratio", "limit", how="max"))}),
        graph("Memory left for requests", "bytes", "At zero, the broker slows its clients down.", {BROKER: gauge("ottla_request_memory_available_bytes", "broker")}),
        graph("Connections", "none", "Open connections of clients and other brokers.", {BROKER: gauge("ottla_connections", "broker")}),
        graph("Closed connections", "ops", "The reason bad_length usually means TLS or HTTP on the Kafka port.",
              {"{{reason}}": total_rate("ottla_connections_closed_total", "reason")}),
        graph("Open files", "none", "File descriptors for connections and segments.", {BROKER: gauge("process_open_fds", "broker")}),
    ]),
]

TOPIC = ', topic=~"$topic"'
TOPICS = [
    ("Health and size", [
        graph("Unhealthy partitions", "none", "This panel is empty while every replica is in sync, and without a controller.",
              {"{{topic}} {{state}}": top(gauge("ottla_topic_unhealthy_partitions", "topic, state", TOPIC))}),
        graph("Failed produce requests", "ops", "The leader's log names the client and the reason.",
              {"{{topic}}": top(total_rate("ottla_topic_failed_produce_requests_total", "topic", TOPIC))}),
        graph("Size on disk", "bytes", "The ten largest topics, counting one replica of each partition.",
              {"{{topic}}": top(zero_only_if(ALL_BROKERS_ANSWER, f"sum by (topic) ({gauge('ottla_partition_size_bytes', 'topic, partition', TOPIC, 'max')})"))}),
    ]),
    ("Traffic", [
        graph(title, unit, f"The ten topics with the most {what}.", {"{{topic}}": top(total_rate(f"ottla_topic_{metric}_total", "topic", TOPIC))})
        for title, unit, what, metric in (("Records in", "ops", "records from producers", "messages_in"),
                                          ("Bytes in", "Bps", "bytes from producers", "bytes_in"),
                                          ("Bytes out", "Bps", "bytes to consumers", "bytes_out"))
    ]),
]

GROUP = ', group=~"$group"'
GROUPS = [
    ("Lag", [
        graph("Lag in seconds", "s", "The age of the oldest unread record rises by one second per second when a group has stopped.",
              {"{{group}}: {{topic}}": top(gauge("ottla_group_topic_lag_seconds", "group, topic", GROUP, "max"))}),
        graph("Lag in records", "short", "Records between the committed offsets and the high watermarks.",
              {"{{group}}: {{topic}}": top(gauge("ottla_group_topic_lag", "group, topic", GROUP, "max"))}),
        graph("Lag by partition", "short", "One line far above the others points to a stuck member or a hot key.",
              {"{{group}}: {{topic}}-{{partition}}": top(gauge("ottla_group_partition_lag", "group, topic, partition", GROUP, "max"))}),
        graph("Partitions with unknown lag", "none", "They have records but no commit, or their leader does not answer.",
              {"{{group}}": top(gauge("ottla_group_lag_unknown_partitions", "group", GROUP, "max"))}),
    ]),
    ("Membership", [
        graph("Members", "none", "A group at zero has no running consumer.", {"{{group}}": top(gauge("ottla_group_members", "group", GROUP, "max"))}),
        graph("Groups by state", "none", "If a group stays in a rebalance, `ottla cluster health` names the member that it waits for.",
              {"{{state}}": gauge("ottla_group_state", "state", GROUP)}),
        graph("Rebalances and expired members", "short", "These cover all groups; the coordinator's log names the members.",
              {name.replace("_", " "): events(f"ottla_group_{name}_total") for name in ("classic_rebalances", "consumer_rebalances", "expired_members")}),
    ]),
]

QUEUE = "{{group}}: {{topic}}"
QUEUES = [
    ("Due jobs", [
        graph("Due", "short", "Jobs that a worker could start now: not delayed, paused, over the limit or behind their key.",
              {"{{group}}": top(gauge("ottla_share_group_due_records", "group", GROUP, "max"))}),
        graph("Age of the oldest due job", "s", "The time since the job was produced or its delay ended.",
              {"{{group}}": top(gauge("ottla_share_group_oldest_due_seconds", "group", GROUP, "max"))}),
        graph("Paused or blocked", "none", "A line is at 1 while its queue is paused, or a limit of a broker stops it.",
              {"{{group}} " + state: top(gauge(f"ottla_share_group_{state}", "group", GROUP, "max")) for state in ("paused", "blocked")}),
    ]),
    ("Groups", [
        *(graph(title, "short", description,
                {QUEUE: top(gauge("ottla_share_group_records", "group, topic", f'{GROUP}, state="{state}"', "max"))})
          for title, state, description in (
              ("Backlog", "available", "Records that wait for a consumer, a pause, a limit or their key."),
              ("In flight", "in_flight", "Records that are locked for a consumer."),
              ("Delayed", "delayed", "Records that wait for a retry or for their time of delivery."),
              ("Archiving", "archiving", "Records whose dead letters are not written yet."))),
        graph("Given up", "ops", "Records that were rejected, reached the delivery limit, expired or were removed.",
              {QUEUE: top(zero_only_if(ALL_PARTITIONS_REPORT, rate("ottla_share_group_dead_records_total", "group, topic", GROUP)))}),
        graph("Members", "none", "A share group at zero has no running consumer.",
              {"{{group}}": top(gauge("ottla_group_members", "group", GROUP, "max")
                                + " and " + gauge("ottla_group_state", "group", ', type="share"'))}),
    ]),
    ("Deliveries of all groups", [
        graph("Deliveries", "ops", "Each retry counts again.", {BROKER: rate("ottla_share_deliveries_total")}),
        graph("Outcomes", "ops", "Locks expire when consumers need longer than share.record.lock.duration.ms.",
              {"{{outcome}}": total_rate("ottla_share_outcomes_total", "outcome")}),
        graph("Dead letters", "short", "A failed write is repeated until it succeeds.",
              {"written": events("ottla_share_dead_letters_total"),
               "failed writes": events("ottla_share_dead_letter_failures_total")}),
    ]),
    ("Brokers", [
        graph("Memory used", "percentunit", "As the memory for share groups runs out, the groups that use the most are blocked first.",
              {BROKER: gauge("ottla_share_memory_bytes", "broker") + " / " + gauge("ottla_share_memory_limit_bytes", "broker")}),
        graph("Sessions and share-partitions", "none", "A consumer has a session with each leader that it reads from.",
              {f"{BROKER} {name}": gauge(f"ottla_share_{name}", "broker") for name in ("sessions", "partitions")}),
        graph("Failed state calls", "ops", "Acknowledgements wait meanwhile. A few failures are routine during restarts.",
              {BROKER: rate("ottla_share_state_failures_total")}),
        graph("Space for unfinished jobs", "percentunit", "Above 100% of ottla.retention.unfinished.bytes in a partition, retention may delete jobs.",
              {"{{topic}}": top(zero_only_if(ALL_BROKERS_ANSWER, gauge("ottla_share_retained_ratio", "topic", how="max")))}),
    ]),
]

MIRROR = ', mirror=~"$mirror"'
MIRROR_TOPIC = "{{mirror}}: {{topic}}"


def of_mirror_leaders(metric: str, by: str, labels: str = "", how: str = "sum") -> str:
    """A value that each leader reports for its own mirror partitions."""
    return zero_only_if(ALL_PARTITIONS_REPORT, gauge(metric, by, MIRROR + labels, how))


SOURCE_IS_UP = f"{gauge('ottla_mirror_source_up', 'mirror', MIRROR, 'min')} == 1"
MIRRORS = [
    ("Health", [
        stat("Sources reachable", "This is 0 if any selected mirror cannot read its source.",
             gauge("ottla_mirror_source_up", "", MIRROR, "min"), ("red", "green")),
        stat("Failed partitions", "`ottla mirror describe` prints the causes and remedies.",
             of_mirror_leaders("ottla_mirror_partitions", "", ', state="FAILED"')),
        stat("Warnings", "Topics, settings, offsets and ACLs that cannot be copied.",
             gauge("ottla_mirror_warnings", "", MIRROR), ("green", "orange")),
    ]),
    ("Copy", [
        graph("Lag in time", "s", "A failover would lose the records of this period.",
              {MIRROR_TOPIC: top(of_mirror_leaders("ottla_mirror_lag_seconds", "mirror, topic", how="max"))}),
        graph("Lag in records", "short", "The offsets that only the source has.",
              {MIRROR_TOPIC: top(zero_only_if(f"({SOURCE_IS_UP} and on () {ALL_PARTITIONS_REPORT})",
                                              gauge("ottla_mirror_lag_records", "mirror, topic", MIRROR), "mirror"))}),
        graph("Throughput", "Bps", "mirror.replication.throttled.rate limits each broker.",
              {BROKER: rate("ottla_mirror_bytes_total", "broker", MIRROR)}),
        graph("Age of committed offsets", "s", "After a failover, consumers would repeat the records of this period.",
              {"{{mirror}}": of_mirror_leaders("ottla_mirror_offsets_age_seconds", "mirror", how="max")}),
        graph("Skipped offsets", "ops", "The source deleted these records before they were copied.",
              {"{{mirror}}": total_rate("ottla_mirror_skipped_offsets_total", "mirror", MIRROR)}),
    ]),
    ("Promotion", [
        graph("Partitions by state", "none", "Only STOPPED partitions are writable.",
              {"{{state}}": of_mirror_leaders("ottla_mirror_partitions", "state")}),
        graph("Late records", "short", "Offsets that were written to the source after a promotion, or lost in a failover.",
              {MIRROR_TOPIC: top(gauge("ottla_mirror_late_records", "mirror, topic", MIRROR, "max"))}),
    ]),
]


def tier_size(metric: str) -> dict[str, str]:
    """A size of the largest topics. A broker that does not know its part reports only the size on its disk."""
    unknown = f"(ottla_tier_local_bytes{{{OF}}} unless {metric}{{{OF}}})"
    return {"{{topic}}": top(f"({zero_only_if(ALL_PARTITIONS_REPORT, gauge(metric, 'topic', TOPIC))}) unless on (topic) {unknown}")}


TIERS = [
    ("Health", [
        stat(title, description, zero_only_if(ALL_BROKERS_ANSWER, gauge(f"ottla_tier_{metric}")), ("green", color))
        for title, metric, color, description in (
            ("Bucket failing", "bucket_failing", "red", "Brokers that cannot use the bucket. A cluster without a bucket has no values here."),
            ("Read-only", "read_only", "orange", "Brokers that upload nothing, because the cluster does not own its folder."),
            ("Blocked", "blocked_partitions", "orange", "Replicas whose work on the bucket keeps failing; `ottla cluster health` says why."),
            ("Damaged", "damaged_partitions", "red", "Replicas that have found objects missing or damaged."),
            ("Unreadable", "history_unreadable", "red", "Brokers to which the bucket refuses to return old records."),
            ("Upkeep failing", "upkeep_failing", "orange", "Brokers that cannot write backups, or remove deleted topics."))
    ]),
    ("Sizes", [
        graph("In the bucket", "bytes", "The ten largest topics. Recent records are in both tiers.", tier_size("ottla_tier_remote_bytes")),
        graph("On disk", "bytes", "The ten largest tiered topics, counting only the leaders.", tier_size("ottla_tier_local_bytes")),
        graph("To upload", "bytes", "An estimate of the records that are only on the disks.", tier_size("ottla_tier_pending_bytes")),
    ]),
    ("Uploads", [
        graph("Age of the backup", "s", "A restore would lose the records of this period. Up to two minutes is normal.",
              {BROKER: gauge("ottla_backup_age_seconds", "broker")}),
        graph("Upload lag", "s", "The longest wait of a record for its upload. Without a backup, up to ottla.tier.upload.interval.ms is normal.",
              {BROKER: gauge("ottla_tier_upload_lag_seconds", "broker")}),
        graph("Time until a disk is full", "s", "This assumes that nothing more is uploaded. It is unknown while no tiered log grows.",
              {BROKER: gauge("ottla_tier_disk_full_seconds", "broker")}),
        graph("Bucket traffic", "Bps", "Each upload is read back once, so it also counts as a get.",
              {"{{operation}}": total_rate("ottla_tier_transferred_bytes_total", "operation")}),
    ]),
    ("Reads", [
        graph("Fetched bytes by source", "Bps", "Bytes to consumers and followers. The source bucket includes its cache.",
              {"{{source}}": total_rate("ottla_fetched_bytes_total", "source")}),
        graph("Cache reads and downloads", "ops", "If downloads approach reads, the readers are scattered or the cache is too small.",
              {name: total_rate(f"ottla_tier_cache_{name}_total", "") for name in ("reads", "downloads")}),
        graph("Cache size", "bytes", "The cache shrinks as its volume fills.", {BROKER: gauge("ottla_tier_cache_bytes", "broker")}),
    ]),
    ("Requests", [
        graph("Requests to the bucket", "ops", "A cloud charges for these.", {"{{operation}}": total_rate("ottla_tier_requests_total", "operation")}),
        graph("Failed requests", "ops", "The brokers try again, and log the cause.",
              {"{{operation}}": total_rate("ottla_tier_request_errors_total", "operation")}),
        graph("Deleted topics in the bucket", "none", "Folders that are not known to be empty yet.",
              {BROKER: gauge("ottla_tier_retired_folders", "broker")}),
    ]),
]

NS = 'namespace="$namespace"'
OPERATOR = [
    ("Health", [
        stat("Active operators", "Without one, brokers keep running but no change is applied.", f"sum(ottla_operator_leader{{{NS}}})", ("red", "green")),
        *(stat(f"{kind} not ready", "`kubectl get ottla -o wide` shows the reasons. Only the active operator counts them.",
               f'sum(ottla_operator_{kind.lower()}{{{NS}, state="not_ready"}} and ignoring (state) ottla_operator_leader == 1)')
          for kind in ("Clusters", "Topics")),
    ]),
    ("Reconciliation", [
        graph("Duration, p99", "s", "One reconciliation, from reading the resource to writing its status.",
              {"{{kind}}": f"histogram_quantile(0.99, sum by (kind, le) (rate(ottla_operator_reconcile_seconds_bucket{{{NS}}}[$__rate_interval])))"}),
        graph("Errors", "ops", "Failed reconciliations are retried; the operator's log has the cause.",
              {"{{kind}} {{reason}}": f"sum by (kind, reason) (rate(ottla_operator_reconcile_errors_total{{{NS}}}[$__rate_interval]))"}),
        graph("Time to apply a change, p99", "s", "The time from a new generation of a spec until it is in effect.",
              {"{{kind}}": f"histogram_quantile(0.99, sum by (kind, le) (rate(ottla_operator_spec_to_applied_seconds_bucket{{{NS}}}[1h])))"}),
    ]),
    ("Restarts and scaling", [
        graph(title, unit, description, {"{{cluster}} {{reason}}{{problem}}": expression}) for title, unit, description, expression in (
            ("Cluster problems", "none", "A line is at 1 while the cluster is down, not ready or stalled.", "ottla_operator_cluster_problem"),
            ("Why a rolling restart waits", "none", "This panel is empty unless a restart is waiting.", "ottla_operator_roll_waiting"),
            ("Brokers still to restart", "none", "Brokers that do not match their Cluster's spec yet.", "ottla_operator_roll_remaining_brokers"),
            ("Partitions left to drain", "none", "Partitions on the brokers that a scale-down removes.", "ottla_operator_drain_remaining_partitions"),
            ("Restarts", "none", "Brokers that the operator restarted within the last hour.", "increase(ottla_operator_restarts_total[1h])"),
            ("Time above min ISR", "s", "The time since a partition last refused acks=all.", "ottla_operator_seconds_since_isr_unsafe"))
    ]),
]


def variable(name, series, **options):
    """A drop-down with the values that the label `name` has on `series`."""
    query = {"query": f"label_values({series}, {name})", "refId": name}
    return {"name": name, "type": "query", "datasource": DATASOURCE, "query": query, "refresh": 2, "sort": 1, **options}


CLUSTER_VARIABLES = [variable("namespace", "ottla_active_controller"), variable("cluster", f"ottla_active_controller{{{NS}}}")]
ANY = {"multi": True, "includeAll": True, "allValue": ".*", "current": {"text": "All", "value": "$__all"}}
DASHBOARDS = {
    "cluster": (CLUSTER, CLUSTER_VARIABLES),
    "topics": (TOPICS, [*CLUSTER_VARIABLES, variable("topic", f"ottla_topic_bytes_in_total{{{OF}}}", **ANY)]),
    "groups": (GROUPS, [*CLUSTER_VARIABLES, variable("group", f"ottla_group_members{{{OF}}}", **ANY)]),
    "queues": (QUEUES, [*CLUSTER_VARIABLES, variable("group", f'ottla_group_state{{{OF}, type="share"}}', **ANY)]),
    "mirrors": (MIRRORS, [*CLUSTER_VARIABLES, variable("mirror", f"ottla_mirror_partitions{{{OF}}}", **ANY)]),
    "tiers": (TIERS, [*CLUSTER_VARIABLES, variable("topic", f"ottla_tier_local_bytes{{{OF}}}", **ANY)]),
    "operator": (OPERATOR, [variable("namespace", "ottla_operator_leader")]),
}


def dashboard(name, rows, variables):
    """Lays the rows out on Grafana's grid of 24 columns."""
    panels, y = [], 0
    for title, row in rows:
        panels.append({"type": "row", "title": title, "collapsed": False, "panels": [], "gridPos": {"x": 0, "y": y, "w": 24, "h": 1}})
        across, height = (len(row), 4) if row[0]["type"] == "stat" else (3, 8)
        for index, panel in enumerate(row):
            left = index % across * 24 // across
            right = (index % across + 1) * 24 // across
            place = {"x": left, "y": y + 1 + index // across * height, "w": right - left, "h": height}
            panels.append({**panel, "gridPos": place})
        y = panels[-1]["gridPos"]["y"] + height
    source = {"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Prometheus"}
    links = [{"type": "dashboards", "tags": ["ottla"], "includeVars": True, "keepTime": True}]
    return {"uid": f"ottla-{name}", "title": f"Ottla / {name.title()}", "tags": ["ottla"], "schemaVersion": 39, "version": 1,
            "editable": True, "graphTooltip": 1, "links": links, "refresh": "30s", "time": {"from": "now-1h", "to": "now"},
            "templating": {"list": [source, *variables]}, "panels": [{"id": number, **panel} for number, panel in enumerate(panels, 1)]}


def main():
    """Writes or checks all files."""
    files = {f"{name}.json": dashboard(name, *parts) for name, parts in DASHBOARDS.items()}
    stale = False
    for name, content in files.items():
        text = json.dumps(content, indent=1) + "\n"
        if "--check" not in sys.argv:
            FOLDER.mkdir(parents=True, exist_ok=True)
            (FOLDER / name).write_text(text)
        elif (FOLDER / name).read_text() != text:
            print(f"{name} is out of date: run charts/dashboards.py")
            stale = True
    sys.exit(stale)


if __name__ == "__main__":
    main()
