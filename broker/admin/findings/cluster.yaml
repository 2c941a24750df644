# The findings about brokers, the quorum and partitions. generate.py describes the fields.

ClusterDown:
  severity: critical
  text: no broker{of_cluster} responds
  alert:
    # Deleted or unscheduled pods are not scrape targets, so only the operator knows of them.
    expr: >-
      max by (namespace, cluster) (up{cluster!="", broker!=""}) == 0
      or max by (namespace, cluster) (ottla_operator_cluster_problem{problem="down"}) > 0
    for: 1m
  runbook: |
    No broker answers Prometheus, or the operator finds no working broker.
    `kubectl describe clusters.ottla.dev/demo` shows why the pods do not run. Do not delete any volume. If clients
    still work, a NetworkPolicy keeps Prometheus from port 9644.

NoController:
  severity: critical
  text: "{cluster} has {controllers}"
  remedy: start the missing brokers or repair the network between them, then `ottla cluster quorum`
  alert:
    # A broker's session proves that there is a controller, even if Prometheus cannot reach it.
    expr: >-
      sum by (namespace, cluster) (ottla_active_controller) > 1
      or sum by (namespace, cluster) (ottla_active_controller) == 0
      unless on (namespace, cluster) ottla_controller_session > 0
    for: 1m
    values:
      controllers: "{{ $value }} active controllers"
  runbook: |
    The voters cannot elect a controller, because at least half of them are down or cut off from the others.
    Restore their pods, and check NetworkPolicies and DNS. If their disks are lost for good,
    [recover from a survivor](troubleshoot/recovery.md#most-voters-are-lost).

    Without a controller, groups and transactions stop, and partitions with more than one in-sync replica refuse
    writes. The dashboard shows offline and under-replicated partitions as unknown.

    The alert also fires if more than one broker reports that it is the active controller.

PartitionsOffline:
  severity: critical
  text: "{partitions}{of_cluster} offline"
  remedy: "`ottla topic describe --unavailable`"
  alert:
    expr: sum by (namespace, cluster) (ottla_offline_partitions) > 0
    for: 30s
    values:
      partitions: "{{ $value }} partitions"
    detail: >-
      {{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})"
      $labels.namespace $labels.cluster "offline" | query }}; topic {{ .Labels.topic }}{{ end }}
  runbook: |
    A partition has no leader, because none of its in-sync replicas is available. Bring back the broker that led
    the partition last: check its pod (`kubectl describe pod`), its node and its volume. Never delete that volume.

    If the disk is permanently lost, partitions with a single replica lose their records. For the other
    partitions, see [Recovering a cluster](troubleshoot/recovery.md).

PartitionsUnderMinIsr:
  severity: critical
  text: "{partitions}{of_cluster} below min.insync.replicas, refusing acks=all"
  remedy: "`ottla topic describe --under-min-isr`"
  alert:
    expr: sum by (namespace, cluster) (ottla_under_min_isr_partitions) > 0
    for: 1m
    values:
      partitions: "{{ $value }} partitions"
    detail: >-
      {{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})"
      $labels.namespace $labels.cluster "under_min_isr" | query }}; topic {{ .Labels.topic }}{{ end }}
  runbook: |
    A partition has too few in-sync replicas, and refuses producers with `acks=all`. Consumers can still read.
    `ottla topic describe --under-min-isr` shows which replicas are missing. Bring back one of those brokers. A
    topic needs more replicas than `min.insync.replicas` to stay writable during a restart.

PartitionsUnderReplicated:
  severity: warning
  text: "{partitions}{of_cluster} under-replicated"
  remedy: "`ottla topic describe --under-replicated`"
  alert:
    # During a long rolling restart some broker is always out of sync, but not the same one. The last term finds
    # a planned restart that began recently without the operator, as in a node drain.
    expr: >-
      sum by (namespace, cluster) (ottla_under_replicated_partitions) > 0
      unless on (namespace, cluster)
      max by (namespace, cluster) (increase(ottla_operator_restarts_total[5m])) > 0
      unless on (namespace, cluster) (max by (namespace, cluster, id) (ottla_broker_restarting) > 0
      unless max by (namespace, cluster, id) (ottla_broker_restarting offset 5m) > 0)
    for: 10m
    values:
      partitions: "{{ $value }} partitions"
    detail: >-
      {{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})"
      $labels.namespace $labels.cluster "under_replicated" | query }}; topic {{ .Labels.topic }}{{ end }}
  runbook: |
    Replicas are out of sync, because a broker is down or does not keep up. `ottla cluster health` names the
    broker. No data is lost, but other brokers cannot restart until that broker is back in sync.

    The alert is silent for five minutes after each planned restart begins, so it fires during a rolling restart
    only if the restart is stuck. A replica that a reassignment is adding does not count.

BrokersFenced:
  severity: warning
  text: broker {id}{of_cluster} is fenced
  remedy: >-
    start it; if it is running, check its log and that other brokers reach its advertised.listeners;
    `ottla cluster brokers`
  alert:
    expr: max by (namespace, cluster, id) (ottla_broker_fenced) > 0
    for: 5m
  runbook: |
    The controller has *fenced* a broker: it has excluded the broker from leadership and from the ISRs. The
    broker's pod is missing, does not respond, or cannot reach the other brokers. Run `kubectl logs demo-N` and
    `kubectl describe pod demo-N`.

FollowerSlow:
  severity: warning
  text: broker {follower}{of_cluster} is a slow follower
  remedy: >-
    check the disk, CPU and network of broker {follower}; before restarting it, `ottla cluster can-restart
    {follower}`
  alert:
    expr: >-
      max by (namespace, cluster, follower) (ottla_follower_lag_seconds) >= 1
      unless on (namespace, cluster, follower)
      label_replace(max_over_time(ottla_broker_fenced[10m]) > 0, "follower", "$1", "id", "(.*)")
    for: 5m
    detail: ", {{ $value | humanizeDuration }} behind its leaders"
  runbook: |
    The broker named by the label `follower` fetches too slowly. Produce latency rises on the other brokers, which
    wait for it. Check the slow broker's CPU throttling, disk and network, and search its log for `stalled`. To
    end the delay, you can stop the broker, which takes it out of the ISR. Run `ottla cluster can-restart ID`
    first.

MoveStalled:
  severity: warning
  text: broker {follower}{of_cluster} does not copy the replicas that are moving to it
  alert:
    # With a low throttle, one large batch can be followed by a long wait.
    expr: >-
      sum by (namespace, cluster, follower) (changes(ottla_move_copied_offsets[5m]) and ottla_move_copied_offsets) == 0
      unless on (namespace, cluster, follower) ottla_move_throttled == 1
    for: 10m
  runbook: |
    A reassignment is moving replicas to the broker named by the label `follower`, but that broker has copied
    nothing for 15 minutes. The throttle of a move plan is not the cause.

    `ottla cluster plans` shows whether the plan is paused, or
    [why it waits](operate/move-replicas.md#why-a-plan-waits). If the plan is neither paused nor waiting, search
    the broker's log for `cannot connect to broker`. Cancel a plan that you do not mean to resume.

UncleanLeaderElection:
  severity: critical
  text: "{cluster} has elected a leader that may lack acknowledged records"
  alert:
    # The second term finds an election before the first scrape of a new pod, as after a power outage.
    expr: >-
      sum by (namespace, cluster) (increase(ottla_unclean_leader_elections_total[15m]) > 0
      or ottla_unclean_leader_elections_total > 0 and time() - process_start_time_seconds < 900)
  runbook: |
    A replica that may lack acknowledged records has become leader. This happens with
    `unclean.leader.election.enable`, at an administrator's request, or after a power loss in a topic whose
    `flush.messages` is not 1. Search the logs for `unclean leader election` to find the partitions, and inform
    their owners. Then see [Recovering a cluster](troubleshoot/recovery.md).

ZoneLossNotTolerated:
  severity: warning
  text: "{cluster} would not survive the loss of a zone ({cause})"
  alert:
    # The other causes pass with a restart, or follow from the size of the cluster or from a user's settings.
    expr: max by (namespace, cluster, cause) (ottla_failure_domain_at_risk{kind="zone", cause=~"voters|displaced|assignment"}) > 0
    for: 30m
  runbook: |
    The loss of one zone would stop the quorum or some partitions, although a different placement on the same
    brokers would survive that loss. `ottla cluster health` names the zone and the partitions.

    | `cause` | Remedy |
    |---|---|
    | `voters` | The controller moves the votes by itself. If it does not, finish the upgrade, and check `ottla cluster quorum`. |
    | `displaced` | An outage forced replicas into too few zones. Check the plan `auto/repair` in `ottla cluster plans`. If `ottla.placement.repair.enable` is false, rebalance. |
    | `assignment` | Run `ottla cluster rebalance --execute`, or set a Cluster's `rebalance.id`. |

    The alert ignores brokers that are restarting, clusters with too few zones, and topics whose own settings
    leave them no spare replica.

BrokerUnreachable:
  severity: warning
  text: broker {broker}{of_cluster} does not answer Prometheus
  alert:
    expr: up{cluster!="", broker!=""} == 0
    for: 3m
  runbook: |
    Prometheus cannot scrape a broker. The pod is down, or a NetworkPolicy blocks Prometheus from port 9644.
    On Kubernetes, [admit Prometheus](kubernetes/operations.md#monitor) with `spec.networkPolicy.metricsPeers`.

BrokerRestarts:
  severity: warning
  text: broker {broker}{of_cluster} restarted {value} times in half an hour
  alert:
    expr: changes(process_start_time_seconds{cluster!="", broker!=""}[30m]) > 3
  runbook: |
    The broker restarts repeatedly; `kubectl logs --previous` shows the cause. If the container was `OOMKilled`,
    raise the memory limit.

CheckDenied:
  severity: warning
  text: the cluster cannot be checked
  remedy: repeat the check as a user with the permission Describe on the cluster

ConnectionRefused:
  severity: critical
  text: the cluster does not respond
  remedy: check the TLS settings and the login in --command-config, and the logs of the brokers

ClusterSilent:
  severity: critical
  text: the cluster does not respond
  remedy: >-
    check --bootstrap, and the processes and logs of the brokers; after lost disks, see
    docs/troubleshoot/recovery.md

BootstrapWithoutController:
  severity: critical
  text: the bootstrap broker has no active controller
  remedy: use other brokers as --bootstrap; if they have no controller either, start the missing ones

BootstrapCutOff:
  severity: warning
  text: the bootstrap broker is cut off from the active controller
  remedy: >-
    check its disks, and its network to the other brokers; to check the rest, use broker {other} as
    --bootstrap

ControllerDown:
  severity: warning
  text: controller {id} is down
  remedy: >-
    start it; if it is running, check its log and that other brokers reach its advertised.listeners;
    `ottla cluster brokers`

BrokerSilent:
  severity: warning
  text: broker {broker} does not respond
  remedy: check its log; `ottla cluster info` shows the advertised addresses

MetadataStale:
  severity: warning
  text: broker {broker} has stale metadata
  remedy: check the disk of broker {broker} and its network to the other brokers; `ottla cluster quorum`

PartitionsUnserved:
  severity: critical
  text: broker {broker} does not serve partitions that it leads, because {cause}
  remedy: look for these partitions in the log of broker {broker}, and see docs/troubleshoot/recovery.md

RivalCluster:
  severity: critical
  text: the controller of another cluster takes broker {broker} for one of its own
  remedy: >-
    if this cluster was founded on empty disks, see docs/troubleshoot/recovery.md#most-voters-are-lost;
    otherwise correct the controller.quorum settings of that broker

LinkBroken:
  severity: warning
  text: broker {broker} cannot connect to broker {peers}
  remedy: repair the network between them; the log of broker {broker} has the error

PossibleLoss:
  severity: critical
  text: partitions on broker {broker} may have lost acknowledged records
  remedy: inform their owners, and see docs/troubleshoot/recovery.md#all-brokers-lost-power

TopicsWeak:
  severity: notice
  text: topics from an earlier release can acknowledge records that only one disk has
  remedy: >-
    `ottla topic alter TOPIC --replication-factor 3`, then `ottla config set topic/TOPIC
    min.insync.replicas=2`; setting it to 1 accepts the risk

ToleranceUnknown:
  severity: warning
  text: the effect of losing a zone, a broker or a disk is unknown
  remedy: "`ottla cluster quorum`"

LossNotTolerated:
  severity: notice
  text: "{risk}"
  remedy: "{remedy}"

RackUnknown:
  severity: notice
  text: the zone of broker {brokers} is unknown
  remedy: set broker.rack, and restart the broker

AssignmentsUnchecked:
  severity: notice
  text: the assignments cannot be checked
  remedy: "`ottla cluster rebalance`"

ReplicasOutsideRacks:
  severity: notice
  text: topics have replicas outside their allowed racks
  remedy: "`ottla cluster rebalance --execute`"

RacksEmpty:
  severity: notice
  text: allowed racks have no broker
  remedy: correct ottla.placement.racks or the Topic's placement, or start brokers in these racks

LeadersUneven:
  severity: notice
  text: the preferred leaders are uneven
  remedy: "`ottla cluster rebalance --execute`"

HiddenFinding:
  severity: warning
  text: "{finding}"
  remedy: repeat the check as a user who may describe all groups and topics
