# The findings about consumer groups and transactions. generate.py describes the fields.

ConsumerLag:
  severity: warning
  text: group {group}{of_cluster} is lagging
  remedy: "`ottla group describe {group_word}`"
  alert:
    # The queue alerts use `unless`, so that they also work with brokers that report no due jobs.
    expr: >-
      max by (namespace, cluster, group) (ottla_group_lag_seconds{group!~"console-consumer-.*|console-share-consumer"}) > 600
      unless on (namespace, cluster, group) ottla_share_group_due_records == 0
    for: 5m
    detail:
      ' by {{ $value | humanizeDuration }} {{- range printf "topk(3, max by (topic)
      (ottla_group_topic_lag_seconds{namespace=%q, cluster=%q, group=%q}) > 600)" $labels.namespace
      $labels.cluster $labels.group | query }}; topic {{ .Labels.topic }}{{ end }}'
  runbook: |
    The oldest unread record of the group is more than ten minutes old, by its timestamp. Run
    `ottla group describe GROUP`.

    - If the group has no members, start the application, or remove the group with `ottla group delete`. The alert
      also ends when the group is [abandoned](develop/groups.md#offset-retention).
    - If one partition lags, check the member that reads it.
    - If all partitions lag, add consumers.

    A topic that a running group [no longer subscribes to](develop/groups.md#consumer-lag) does not count.

    In a [queue](develop/queues.md), only *due* jobs count, from the time when they were produced or their delay
    ended. A job is not due while it is running, delayed, paused, over the queue's limit or behind its key. A job
    that waits only because all workers are busy is due: add workers, or
    [limit the queue](develop/queues.md#pause-and-limit) to their number if the wait is intended.

RecordsMissed:
  severity: notice
  text: group {group}{of_cluster} has missed records
  remedy: >-
    `ottla group describe {group_word}`; to continue with the records that are left, use `ottla group
    reset-offsets` with --to-current, and raise the topic's retention
  alert:
    # The lag has no age once all unread records are gone, so OttlaConsumerLag ends at this moment.
    expr: max by (namespace, cluster, group) (ottla_group_missed_records{group!~"console-consumer-.*"}) > 0
    for: 1m
  runbook: |
    Retention has deleted records that the group had not read. `ottla cluster health` names their offsets. Replay
    the records from their origin if you need them, and raise the topic's retention. The alert ends when the group
    commits an offset that the log still has, or is [abandoned](develop/groups.md#offset-retention).

GroupsLeftOut:
  severity: notice
  text: broker {broker}{of_cluster} does not measure the lag of all groups
  remedy: delete unused groups, or raise ottla.metrics.groups.max and ottla.metrics.group.partitions.max
  alert:
    expr: ottla_groups_left_out > 0 or ottla_share_groups_left_out > 0
    for: 5m
  runbook: |
    The broker coordinates more groups or offsets than its
    [limits on series](reference/metrics.md#cardinality-limits) allow, so some groups can fall behind without an
    alert. Remove unused groups with `ottla group delete`, or raise `ottla.metrics.groups.max` and
    `ottla.metrics.group.partitions.max`.

RebalanceStuck:
  severity: warning
  text: group {group}{of_cluster} is stuck in a rebalance
  remedy: check that this client is polling; `ottla group describe {group_word} --members`
  alert:
    expr: max by (namespace, cluster, group) (ottla_group_state{state=~"PreparingRebalance|CompletingRebalance|Reconciling"})
    for: 10m
  runbook: |
    A group has been rebalancing for ten minutes. `ottla group describe GROUP --members` marks the member that the
    group waits for. Check or restart that client. If no member is marked, members keep joining and leaving:
    search the coordinator's log for `rebalance of group`.

TransactionHangs:
  severity: critical
  text: partition {topic}-{partition}{of_cluster} has a late transaction
  remedy: "`ottla transaction find-hanging --topic {topic_word} --partition {partition}`"
  alert:
    expr: max by (namespace, cluster, topic, partition, producer_id, start_offset) (ottla_late_transaction_idle_seconds)
    for: 1m
    detail: " of producer {{ $labels.producer_id }} at offset {{ $labels.start_offset }}"
  runbook: |
    A transaction has been open and idle for five minutes longer than `transaction.max.timeout.ms`.
    `read_committed` consumers and compaction cannot pass its first offset. Run `ottla transaction find-hanging`.

    - If the command lists the transaction, no coordinator will end it. Abort it with the values from the alert's
      labels: `ottla transaction abort --topic TOPIC --partition PARTITION --start-offset OFFSET`.
    - Otherwise, the coordinator cannot write its own log or the transaction's marker. Restore the replicas that
      `ottla cluster health` names. Do not abort the transaction, because it may already be committed in other
      partitions.

GroupsStopped:
  severity: notice
  text: "{groups} without members {verb} lagging"
  remedy: >-
    start the consumers, or remove an abandoned group with `ottla group delete`; `ottla group describe
    {group_word}`

GroupsNeverCommitted:
  severity: notice
  text: "{groups} with members {verb} never committed an offset"
  remedy: >-
    check that the consumers process records and commit, unless they store their offsets elsewhere; `ottla group
    describe {group_word}`

LagUnknown:
  severity: notice
  text: the lag of {groups} is unknown
  remedy: "`ottla group describe {group_word}`"

TransactionOrphaned:
  severity: critical
  text: partition {topic}-{partition} has a hanging transaction
  remedy: "`ottla transaction abort --topic {topic_word} --partition {partition} --start-offset {offset}`"

TransactionsUnchecked:
  severity: warning
  text: open transactions cannot be checked
  remedy: "`ottla transaction find-hanging`"

TransactionHidden:
  severity: notice
  text: an idle transaction cannot be checked
  remedy: repeat the check as a user who may read all topics, and describe all transactional ids
