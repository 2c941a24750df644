# The findings about queues. generate.py describes the fields.

QueueStalled:
  severity: warning
  text: share group {group}{of_cluster} does not reduce its backlog in {topic}
  alert:
    # On a gauge, resets() counts the decreases.
    expr: >-
      max by (namespace, cluster, group, topic) (ottla_share_group_records{state="available"} > 0
      and resets(ottla_share_group_records{state="available"}[5m]) == 0)
      and on (namespace, cluster, group) ottla_group_members > 0
      unless on (namespace, cluster, group) ottla_share_group_due_records == 0
      unless on (namespace, cluster, group) ottla_share_group_oldest_due_seconds < 60
    for: 15m
  runbook: |
    A [share group](develop/queues.md) has members and jobs that have been [due](#ottlaconsumerlag) for over a
    minute, but its backlog has not shrunk once in 15 minutes. Open the Queues dashboard, or run
    `ottla group describe GROUP`.

    | You see | Action |
    |---|---|
    | Locks expire | The consumers hang, or need a longer `share.record.lock.duration.ms` or a lower `ottla.share.member.max.records`. |
    | Records are accepted, but too few | Add consumers. Raise `share.partition.max.record.locks` if that many are in flight. |
    | Nothing is in flight | Check that the members poll, subscribe to this topic and may read it. With `read_committed`, look for an open transaction. |

QueueWithoutConsumers:
  severity: warning
  text: share group {group}{of_cluster} has no consumer for {value} records of {topic}
  alert:
    expr: >-
      max by (namespace, cluster, group, topic)
      (ottla_share_group_records{state="available", group!="console-share-consumer"}) > 0
      and on (namespace, cluster, group) ottla_group_members == 0
      unless on (namespace, cluster, group) ottla_share_group_due_records == 0
    for: 15m
  runbook: |
    A share group has had [due](#ottlaconsumerlag) jobs and no members for 15 minutes. Start the consumers, or
    check [their autoscaler](kubernetes/scale-workers.md). If they are stopped on purpose,
    [pause the queue](develop/queues.md#pause-and-limit). If the group is no longer used, remove its setting
    `ottla.share.topics` and run `ottla group delete GROUP`.

QueueRecordsGivenUp:
  severity: warning
  text: share group {group}{of_cluster} has given up records of {topic}
  alert:
    expr: max by (namespace, cluster, group, topic) (increase(ottla_share_group_dead_records_total[15m])) > 0
  runbook: |
    A share group has given up on records that were rejected, reached the delivery limit, expired or were
    [removed](#ottlaqueuejobsremoved). `ottla queue jobs GROUP --state dead` shows them with their reasons.
    Correct the workers, and then [retry or discard](develop/cli.md#single-jobs) the jobs. Without a dead-letter
    topic, only an offset reset delivers them again. If this is routine for your applications, add the alert to
    `monitoring.rules.disabled`.

QueuePaused:
  severity: notice
  text: queue {group}{of_cluster} is paused
  remedy: "`ottla queue resume {group_word}`"

QueueJobsRemoved:
  severity: warning
  text: "{cluster} has removed jobs that a share group had not finished"
  alert:
    # The second part covers jobs that a broker counted before its first scrape.
    expr: >-
      sum by (namespace, cluster) (increase(ottla_share_outcomes_total{outcome="removed"}[15m]) > 0
      or ottla_share_outcomes_total{outcome="removed"} > 0 and ignoring (outcome) time() - process_start_time_seconds < 900)
  runbook: |
    Retention, compaction or a request such as `ottla topic trim` has deleted records that a share group had not
    finished. The panel "Given up" of the Queues dashboard shows the group and the topic. If the group has a
    dead-letter topic, the letters with the message `Offset removed before it was finished.` name the offsets.

    A redrive cannot restore these jobs, so their producer must send them again. To prevent further losses,
    declare the group as a queue, which [keeps its unfinished
    jobs](develop/queues.md#unfinished-jobs-and-retention) unless the topic sets a limit.

QueueRetentionNearLimit:
  severity: warning
  text: topic {topic}{of_cluster} uses {value} of its space for unfinished jobs
  alert:
    expr: max by (namespace, cluster, topic) (ottla_share_retained_ratio) > 0.8
    for: 5m
    values:
      value: "{{ $value | humanizePercentage }}"
  runbook: |
    A partition of the topic uses over 80% of `ottla.retention.unfinished.bytes`. Above 100%, retention may delete
    [unfinished jobs](develop/queues.md#unfinished-jobs-and-retention). Raise that setting if the disks have room.
    Then run `ottla group describe GROUP` for the topic's share groups, and find the one with the lowest start
    offset.

    | The group | Action |
    |---|---|
    | Has due jobs, or is paused | Add workers, or resume it. |
    | Has only a few delayed or running jobs | One old job keeps all later records of its partition. Move long delays to a topic of their own. |
    | Is no longer used | [Delete it](#ottlaqueuewithoutconsumers). |

QueueKeepsMuch:
  severity: notice
  text: queue {group}{of_cluster} keeps much of topic {topic}
  remedy: "{remedy}"
  alert:
    expr: max by (namespace, cluster, group, topic) (ottla_share_large_backlog_bytes) > 0
    for: 5m
    detail: ": {{ $value | humanize1024 }}B on a broker"
  runbook: |
    A declared queue [keeps](develop/queues.md#unfinished-jobs-and-retention) more than 1 GiB or a tenth of a
    volume on one broker, or its topic already refuses records. `ottla cluster health` names the broker.

    For a topic with jobs, run `ottla queue describe QUEUE` and follow the
    [table above](#ottlaqueueretentionnearlimit). For a dead-letter topic,
    [retry or discard](develop/cli.md#single-jobs) the oldest dead jobs. Finished jobs and their letters free
    their space when the topic's retention ends, so lower that or expand the volume if space is short.

QueueBlocked:
  severity: warning
  text: a limit of {broker} blocks share group {group}{of_cluster}
  remedy: >-
    look for retries or dead letters that pile up with `ottla group describe {group_word}`, or raise the
    brokers' memory limit; see docs/reference/limits.md
  alert:
    expr: max by (namespace, cluster, group) (ottla_share_group_blocked) > 0
    for: 5m
    values:
      broker: a broker
  runbook: |
    For five minutes, a broker's limit on memory or on ranges of unfinished records has kept a share group from
    delivering further records of a partition. Its workers get no error. `ottla group describe GROUP` names the
    limit.

    | You see | Action |
    |---|---|
    | Many records wait for a retry | Correct the workers. A lower `ottla.share.retry.backoff.max.ms` then shortens the waiting retries. |
    | Many records are archiving | [Repair the dead-letter topic](#ottladeadlettersfail). |
    | Neither | [Free or add memory](#ottlaqueuememorylow). |

DeadLettersFail:
  severity: warning
  text: broker {broker}{of_cluster} cannot write the dead letters of {share_group}
  remedy: repair that topic; see docs/alerts.md#ottladeadlettersfail
  alert:
    expr: increase(ottla_share_dead_letter_failures_total[2m]) > 0
    for: 10m
    values:
      share_group: a share group
  runbook: |
    The broker cannot write to a share group's dead-letter topic. Search the broker's log for
    `cannot write the dead letters`. The topic must exist, have `errors.deadletterqueue.group.enable=true`, not be
    compacted, and have enough replicas in sync. The broker retries until the writes succeed. To discard the
    letters instead, remove the group's `errors.deadletterqueue.topic.name`.

QueueStateFails:
  severity: warning
  text: broker {broker}{of_cluster} cannot store the state of share groups
  alert:
    # Restarts and reassignments move share coordinators, which fails some calls.
    expr: >-
      increase(ottla_share_state_failures_total[2m]) > 0
      unless on (namespace, cluster) increase(ottla_operator_restarts_total[5m]) > 0
      unless on (namespace, cluster) increase(ottla_leader_elections_total[5m]) > 0
    for: 10m
  runbook: |
    The broker cannot read or write `__share_group_state`, so acknowledgements time out and records may be
    delivered again. Run `ottla cluster health`, and look for partitions of that topic that are offline or below
    `min.insync.replicas`. Failures within five minutes of a leader election do not count.

QueueMemoryLow:
  severity: warning
  text: broker {broker}{of_cluster} uses {value} of its memory for share groups
  alert:
    expr: ottla_share_memory_bytes / ottla_share_memory_limit_bytes > 0.7
    for: 5m
    values:
      value: "{{ $value | humanizePercentage }}"
  runbook: |
    Share groups use over 70% of [their memory](develop/queues.md#operation). As it runs out, the broker
    [blocks](#ottlaqueueblocked) the groups that use the most. Raise the broker's memory limit, delete unused
    groups, or reduce the number of records that are delayed or wait to be written as dead letters.

QueueRefusesRecords:
  severity: critical
  text: topic {topic} refuses records, because queue {group} keeps much of a nearly full volume
  remedy: "{remedy}"
