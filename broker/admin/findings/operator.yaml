# The findings about the operator and its resources. generate.py describes the fields.

OperatorAway:
  severity: warning
  text: no Ottla operator is active
  alert:
    expr: absent(ottla_operator_leader == 1)
    for: 5m
  runbook: |
    No operator is active. Run `kubectl get pods -l app.kubernetes.io/component=operator`. Brokers continue to
    serve clients.

OperatorNotReady:
  severity: warning
  text: the operator cannot watch its resources or its Lease
  alert:
    expr: min by (namespace) (ottla_operator_ready) == 0
    for: 5m
  runbook: |
    The operator keeps failing to watch its resources or to elect its leader, so some changes are not applied. The
    operator's log and its `/readyz` name the kind, the namespace and the error. Check the operator's Role in that
    namespace, or remove a deleted namespace from `operator.watchNamespaces`.

OperatorErrors:
  severity: warning
  text: the operator fails to reconcile {kind} resources ({reason})
  alert:
    expr: sum by (namespace, kind, reason) (increase(ottla_operator_reconcile_errors_total[10m])) > 3
    for: 10m
  runbook: |
    The operator repeatedly fails to reconcile resources. Its log names the failing request. A common cause is a
    missing RBAC permission.

ClusterNotReady:
  severity: critical
  text: "{cluster} is not Ready"
  alert:
    # A Cluster that starts without a broker is unready. That has its own warnings while all partitions are writable.
    expr: >-
      max by (namespace, cluster) (ottla_operator_cluster_problem{problem="not_ready"}) > 0
      unless on (namespace, cluster) (
        (ottla_broker_fenced > 0 or ottla_under_replicated_partitions > 0)
        and on (namespace, cluster) sum by (namespace, cluster) (ottla_active_controller) == 1
        and on (namespace, cluster) sum by (namespace, cluster) (ottla_offline_partitions) == 0
        and on (namespace, cluster) sum by (namespace, cluster) (ottla_under_min_isr_partitions) == 0)
    for: 10m
  runbook: |
    `kubectl describe clusters.ottla.dev/demo` shows the condition `Ready` with its
    [reason](troubleshoot/kubernetes.md#conditions).

    A Cluster stays ready without one of its brokers, as long as it has a controller and every partition accepts
    writes. You then get only warnings, such as
    [OttlaBrokersFenced](#ottlabrokersfenced).

ClusterStalled:
  severity: warning
  text: the spec{of_cluster} cannot be applied
  alert:
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="stalled"}) > 0
    for: 10m
  runbook: |
    Kubernetes or the brokers refuse part of the spec. `kubectl describe clusters.ottla.dev/demo` shows the
    condition `Stalled` with the exact [reason](troubleshoot/kubernetes.md#conditions).

ClaimDeleted:
  severity: critical
  text: a volume claim{of_cluster} was deleted
  alert:
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="claim_deleted"}) > 0
    for: 1m
  runbook: |
    A broker's PersistentVolumeClaim was deleted, and Kubernetes keeps it only as long as the pod exists. Do not
    delete the pod or drain its node. The condition `VolumesAtRisk` names the claims:
    [replace or rescue their volumes](troubleshoot/recovery-kubernetes.md#a-claim-was-deleted).

VolumeLimitReached:
  severity: warning
  text: a volume{of_cluster} is filling up and cannot grow
  alert:
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="volume_limit"}) > 0
    for: 5m
  runbook: |
    A volume is filling up, and [`autoGrow`](kubernetes/pools.md#let-volumes-grow) cannot expand it. The condition
    `VolumeLimitReached` names the claim and the cause. Raise the limit, add brokers, or lower the retention.

CaLost:
  severity: critical
  text: the Secret of a CA{of_cluster} was deleted
  alert:
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="ca_lost"}) > 0
    for: 1m
  runbook: |
    The Secret of the cluster CA or of the clients CA was deleted, so the operator cannot renew certificates.
    [Restore the Secret, or request a new CA](troubleshoot/recovery-kubernetes.md#a-ca-was-deleted).

TopicNotReady:
  severity: warning
  text: "{value} Topics{of_cluster} are not Ready"
  alert:
    expr: max by (namespace, cluster) (ottla_operator_topics_not_ready) > 0
    for: 15m
  runbook: |
    `kubectl get topics.ottla.dev -o wide` shows each Topic with its
    [reason](troubleshoot/kubernetes.md#conditions). Topics that are `Moving` or `Mirrored` do not count.

UserNotReady:
  severity: warning
  text: "{value} Users{of_cluster} are not Ready"
  alert:
    expr: max by (namespace, cluster) (ottla_operator_users_not_ready) > 0
    for: 15m
  runbook: |
    `kubectl get users.ottla.dev -o wide` shows each User with its [reason](kubernetes/users.md#conditions).

GroupNotReady:
  severity: warning
  text: "{value} Groups{of_cluster} are not Ready"
  alert:
    expr: max by (namespace, cluster) (ottla_operator_groups_not_ready) > 0
    for: 15m
  runbook: |
    `kubectl get groups.ottla.dev -o wide` shows each Group with its
    [reason](troubleshoot/kubernetes.md#conditions).

MirrorNotReady:
  severity: warning
  text: "{value} Mirrors{of_cluster} are not Ready"
  alert:
    expr: max by (namespace, cluster) (ottla_operator_mirrors_not_ready) > 0
    for: 15m
  runbook: |
    `kubectl get mirrors.ottla.dev` shows each Mirror with its [reason](kubernetes/mirrors.md#status).

RollWaits:
  severity: warning
  text: "the rolling restart{of_cluster} is blocked: {reason}"
  alert:
    expr: >-
      max by (namespace, cluster, reason) (ottla_operator_roll_waiting) > 0
      unless on (namespace, cluster) increase(ottla_operator_restarts_total[2m]) > 0
    for: 30m
  runbook: |
    A rolling restart has been blocked for half an hour. The label `reason` names the cause: usually a broker that
    is not in sync yet, or whose pod does not start. If the image or a setting is wrong, correct it in the
    Cluster, and the rolling restart resumes.

OperationWaits:
  severity: warning
  text: the operation {operation}{of_cluster} makes no progress
  alert:
    # A large partition can take hours to move, so copying counts as progress.
    expr: >-
      max by (namespace, cluster, operation)
      (ottla_operator_operation_remaining > 0 and changes(ottla_operator_operation_remaining[5m]) == 0)
      unless on (namespace, cluster) (changes(ottla_move_copied_offsets[5m]) > 0 or ottla_move_throttled == 1)
    for: 30m
  runbook: |
    Scaling or a rebalancing has made no progress for over half an hour: no broker has joined or left, and no
    replica was copied. `kubectl describe clusters.ottla.dev/demo` shows in `status.step` what the operator
    [waits for](troubleshoot/kubernetes.md#conditions), such as a pod that cannot be scheduled, or a topic with
    more replicas than brokers would remain.
