# Prometheus alerting rules. broker/admin/findings/generate.py writes this file.
# Brokers' series have the labels namespace, cluster, broker and pod from the chart's PodMonitor.
groups:
- name: ottla-brokers
  rules:
  - alert: OttlaClusterDown
    expr: max by (namespace, cluster) (up{cluster!="", broker!=""}) == 0 or max by (namespace, cluster) (ottla_operator_cluster_problem{problem="down"}) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlaclusterdown
      summary: No broker of cluster {{ $labels.cluster }} responds
      description: No broker answers Prometheus, or the operator finds no working broker. `kubectl describe clusters.ottla.dev/CLUSTER` shows why the pods do not run. Do not delete any volume. If clients still work, a NetworkPolicy keeps Prometheus from port 9644.
  - alert: OttlaNoController
    expr: sum by (namespace, cluster) (ottla_active_controller) > 1 or sum by (namespace, cluster) (ottla_active_controller) == 0 unless on (namespace, cluster) ottla_controller_session > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlanocontroller
      summary: Cluster {{ $labels.cluster }} has {{ $value }} active controllers
      description: The voters cannot elect a controller, because at least half of them are down or cut off from the others. Restore their pods, and check NetworkPolicies and DNS. If their disks are lost for good, recover from a survivor.
  - alert: OttlaPartitionsOffline
    expr: sum by (namespace, cluster) (ottla_offline_partitions) > 0
    for: 30s
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlapartitionsoffline
      summary: '{{ $value }} partitions of cluster {{ $labels.cluster }} offline{{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})" $labels.namespace $labels.cluster "offline" | query }}; topic {{ .Labels.topic }}{{ end }}'
      description: 'A partition has no leader, because none of its in-sync replicas is available. Bring back the broker that led the partition last: check its pod (`kubectl describe pod`), its node and its volume. Never delete that volume.'
  - alert: OttlaPartitionsUnderMinIsr
    expr: sum by (namespace, cluster) (ottla_under_min_isr_partitions) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlapartitionsunderminisr
      summary: '{{ $value }} partitions of cluster {{ $labels.cluster }} below min.insync.replicas, refusing acks=all{{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})" $labels.namespace $labels.cluster "under_min_isr" | query }}; topic {{ .Labels.topic }}{{ end }}'
      description: A partition has too few in-sync replicas, and refuses producers with `acks=all`. Consumers can still read. `ottla topic describe --under-min-isr` shows which replicas are missing. Bring back one of those brokers. A topic needs more replicas than `min.insync.replicas` to stay writable during a restart.
  - alert: OttlaPartitionsUnderReplicated
    expr: sum by (namespace, cluster) (ottla_under_replicated_partitions) > 0 unless on (namespace, cluster) max by (namespace, cluster) (increase(ottla_operator_restarts_total[5m])) > 0 unless on (namespace, cluster) (max by (namespace, cluster, id) (ottla_broker_restarting) > 0 unless max by (namespace, cluster, id) (ottla_broker_restarting offset 5m) > 0)
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlapartitionsunderreplicated
      summary: '{{ $value }} partitions of cluster {{ $labels.cluster }} under-replicated{{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})" $labels.namespace $labels.cluster "under_replicated" | query }}; topic {{ .Labels.topic }}{{ end }}'
      description: Replicas are out of sync, because a broker is down or does not keep up. `ottla cluster health` names the broker. No data is lost, but other brokers cannot restart until that broker is back in sync.
  - alert: OttlaBrokersFenced
    expr: max by (namespace, cluster, id) (ottla_broker_fenced) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabrokersfenced
      summary: Broker {{ $labels.id }} of cluster {{ $labels.cluster }} is fenced
      description: 'The controller has *fenced* a broker: it has excluded the broker from leadership and from the ISRs. The broker''s pod is missing, does not respond, or cannot reach the other brokers. Run `kubectl logs CLUSTER-N` and `kubectl describe pod CLUSTER-N`.'
  - alert: OttlaFollowerSlow
    expr: max by (namespace, cluster, follower) (ottla_follower_lag_seconds) >= 1 unless on (namespace, cluster, follower) label_replace(max_over_time(ottla_broker_fenced[10m]) > 0, "follower", "$1", "id", "(.*)")
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlafollowerslow
      summary: Broker {{ $labels.follower }} of cluster {{ $labels.cluster }} is a slow follower, {{ $value | humanizeDuration }} behind its leaders
      description: The broker named by the label `follower` fetches too slowly. Produce latency rises on the other brokers, which wait for it. Check the slow broker's CPU throttling, disk and network, and search its log for `stalled`. To end the delay, you can stop the broker, which takes it out of the ISR. Run `ottla cluster can-restart ID` first.
  - alert: OttlaMoveStalled
    expr: sum by (namespace, cluster, follower) (changes(ottla_move_copied_offsets[5m]) and ottla_move_copied_offsets) == 0 unless on (namespace, cluster, follower) ottla_move_throttled == 1
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamovestalled
      summary: Broker {{ $labels.follower }} of cluster {{ $labels.cluster }} does not copy the replicas that are moving to it
      description: A reassignment is moving replicas to the broker named by the label `follower`, but that broker has copied nothing for 15 minutes. The throttle of a move plan is not the cause.
  - alert: OttlaUncleanLeaderElection
    expr: sum by (namespace, cluster) (increase(ottla_unclean_leader_elections_total[15m]) > 0 or ottla_unclean_leader_elections_total > 0 and time() - process_start_time_seconds < 900)
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlauncleanleaderelection
      summary: Cluster {{ $labels.cluster }} has elected a leader that may lack acknowledged records
      description: A replica that may lack acknowledged records has become leader. This happens with `unclean.leader.election.enable`, at an administrator's request, or after a power loss in a topic whose `flush.messages` is not 1. Search the logs for `unclean leader election` to find the partitions, and inform their owners. Then see Recovering a cluster.
  - alert: OttlaZoneLossNotTolerated
    expr: max by (namespace, cluster, cause) (ottla_failure_domain_at_risk{kind="zone", cause=~"voters|displaced|assignment"}) > 0
    for: 30m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlazonelossnottolerated
      summary: Cluster {{ $labels.cluster }} would not survive the loss of a zone ({{ $labels.cause }})
      description: The loss of one zone would stop the quorum or some partitions, although a different placement on the same brokers would survive that loss. `ottla cluster health` names the zone and the partitions.
  - alert: OttlaBrokerUnreachable
    expr: up{cluster!="", broker!=""} == 0
    for: 3m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabrokerunreachable
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} does not answer Prometheus
      description: Prometheus cannot scrape a broker. The pod is down, or a NetworkPolicy blocks Prometheus from port 9644. On Kubernetes, admit Prometheus with `spec.networkPolicy.metricsPeers`.
  - alert: OttlaBrokerRestarts
    expr: changes(process_start_time_seconds{cluster!="", broker!=""}[30m]) > 3
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabrokerrestarts
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} restarted {{ $value }} times in half an hour
      description: The broker restarts repeatedly; `kubectl logs --previous` shows the cause. If the container was `OOMKilled`, raise the memory limit.
  - alert: OttlaConsumerLag
    expr: max by (namespace, cluster, group) (ottla_group_lag_seconds{group!~"console-consumer-.*|console-share-consumer"}) > 600 unless on (namespace, cluster, group) ottla_share_group_due_records == 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaconsumerlag
      summary: Group {{ $labels.group }} of cluster {{ $labels.cluster }} is lagging by {{ $value | humanizeDuration }} {{- range printf "topk(3, max by (topic) (ottla_group_topic_lag_seconds{namespace=%q, cluster=%q, group=%q}) > 600)" $labels.namespace $labels.cluster $labels.group | query }}; topic {{ .Labels.topic }}{{ end }}
      description: The oldest unread record of the group is more than ten minutes old, by its timestamp. Run `ottla group describe GROUP`.
  - alert: OttlaRecordsMissed
    expr: max by (namespace, cluster, group) (ottla_group_missed_records{group!~"console-consumer-.*"}) > 0
    for: 1m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlarecordsmissed
      summary: Group {{ $labels.group }} of cluster {{ $labels.cluster }} has missed records
      description: Retention has deleted records that the group had not read. `ottla cluster health` names their offsets. Replay the records from their origin if you need them, and raise the topic's retention. The alert ends when the group commits an offset that the log still has, or is abandoned.
  - alert: OttlaGroupsLeftOut
    expr: ottla_groups_left_out > 0 or ottla_share_groups_left_out > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlagroupsleftout
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} does not measure the lag of all groups
      description: The broker coordinates more groups or offsets than its limits on series allow, so some groups can fall behind without an alert. Remove unused groups with `ottla group delete`, or raise `ottla.metrics.groups.max` and `ottla.metrics.group.partitions.max`.
  - alert: OttlaRebalanceStuck
    expr: max by (namespace, cluster, group) (ottla_group_state{state=~"PreparingRebalance|CompletingRebalance|Reconciling"})
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlarebalancestuck
      summary: Group {{ $labels.group }} of cluster {{ $labels.cluster }} is stuck in a rebalance
      description: 'A group has been rebalancing for ten minutes. `ottla group describe GROUP --members` marks the member that the group waits for. Check or restart that client. If no member is marked, members keep joining and leaving: search the coordinator''s log for `rebalance of group`.'
  - alert: OttlaTransactionHangs
    expr: max by (namespace, cluster, topic, partition, producer_id, start_offset) (ottla_late_transaction_idle_seconds)
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlatransactionhangs
      summary: Partition {{ $labels.topic }}-{{ $labels.partition }} of cluster {{ $labels.cluster }} has a late transaction of producer {{ $labels.producer_id }} at offset {{ $labels.start_offset }}
      description: A transaction has been open and idle for five minutes longer than `transaction.max.timeout.ms`. `read_committed` consumers and compaction cannot pass its first offset. Run `ottla transaction find-hanging`.
  - alert: OttlaQueueStalled
    expr: max by (namespace, cluster, group, topic) (ottla_share_group_records{state="available"} > 0 and resets(ottla_share_group_records{state="available"}[5m]) == 0) and on (namespace, cluster, group) ottla_group_members > 0 unless on (namespace, cluster, group) ottla_share_group_due_records == 0 unless on (namespace, cluster, group) ottla_share_group_oldest_due_seconds < 60
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuestalled
      summary: Share group {{ $labels.group }} of cluster {{ $labels.cluster }} does not reduce its backlog in {{ $labels.topic }}
      description: A share group has members and jobs that have been due for over a minute, but its backlog has not shrunk once in 15 minutes. Open the Queues dashboard, or run `ottla group describe GROUP`.
  - alert: OttlaQueueWithoutConsumers
    expr: max by (namespace, cluster, group, topic) (ottla_share_group_records{state="available", group!="console-share-consumer"}) > 0 and on (namespace, cluster, group) ottla_group_members == 0 unless on (namespace, cluster, group) ottla_share_group_due_records == 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuewithoutconsumers
      summary: Share group {{ $labels.group }} of cluster {{ $labels.cluster }} has no consumer for {{ $value }} records of {{ $labels.topic }}
      description: A share group has had due jobs and no members for 15 minutes. Start the consumers, or check their autoscaler. If they are stopped on purpose, pause the queue. If the group is no longer used, remove its setting `ottla.share.topics` and run `ottla group delete GROUP`.
  - alert: OttlaQueueRecordsGivenUp
    expr: max by (namespace, cluster, group, topic) (increase(ottla_share_group_dead_records_total[15m])) > 0
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuerecordsgivenup
      summary: Share group {{ $labels.group }} of cluster {{ $labels.cluster }} has given up records of {{ $labels.topic }}
      description: A share group has given up on records that were rejected, reached the delivery limit, expired or were removed. `ottla queue jobs GROUP --state dead` shows them with their reasons. Correct the workers, and then retry or discard the jobs. Without a dead-letter topic, only an offset reset delivers them again. If this is routine for your applications, add the alert to `monitoring.rules.disabled`.
  - alert: OttlaQueueJobsRemoved
    expr: sum by (namespace, cluster) (increase(ottla_share_outcomes_total{outcome="removed"}[15m]) > 0 or ottla_share_outcomes_total{outcome="removed"} > 0 and ignoring (outcome) time() - process_start_time_seconds < 900)
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuejobsremoved
      summary: Cluster {{ $labels.cluster }} has removed jobs that a share group had not finished
      description: Retention, compaction or a request such as `ottla topic trim` has deleted records that a share group had not finished. The panel "Given up" of the Queues dashboard shows the group and the topic. If the group has a dead-letter topic, the letters with the message `Offset removed before it was finished.` name the offsets.
  - alert: OttlaQueueRetentionNearLimit
    expr: max by (namespace, cluster, topic) (ottla_share_retained_ratio) > 0.8
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueueretentionnearlimit
      summary: Topic {{ $labels.topic }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its space for unfinished jobs
      description: A partition of the topic uses over 80% of `ottla.retention.unfinished.bytes`. Above 100%, retention may delete unfinished jobs. Raise that setting if the disks have room. Then run `ottla group describe GROUP` for the topic's share groups, and find the one with the lowest start offset.
  - alert: OttlaQueueKeepsMuch
    expr: max by (namespace, cluster, group, topic) (ottla_share_large_backlog_bytes) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuekeepsmuch
      summary: 'Queue {{ $labels.group }} of cluster {{ $labels.cluster }} keeps much of topic {{ $labels.topic }}: {{ $value | humanize1024 }}B on a broker'
      description: A declared queue keeps more than 1 GiB or a tenth of a volume on one broker, or its topic already refuses records. `ottla cluster health` names the broker.
  - alert: OttlaQueueBlocked
    expr: max by (namespace, cluster, group) (ottla_share_group_blocked) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueueblocked
      summary: A limit of a broker blocks share group {{ $labels.group }} of cluster {{ $labels.cluster }}
      description: For five minutes, a broker's limit on memory or on ranges of unfinished records has kept a share group from delivering further records of a partition. Its workers get no error. `ottla group describe GROUP` names the limit.
  - alert: OttlaDeadLettersFail
    expr: increase(ottla_share_dead_letter_failures_total[2m]) > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottladeadlettersfail
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot write the dead letters of a share group
      description: The broker cannot write to a share group's dead-letter topic. Search the broker's log for `cannot write the dead letters`. The topic must exist, have `errors.deadletterqueue.group.enable=true`, not be compacted, and have enough replicas in sync. The broker retries until the writes succeed. To discard the letters instead, remove the group's `errors.deadletterqueue.topic.name`.
  - alert: OttlaQueueStateFails
    expr: increase(ottla_share_state_failures_total[2m]) > 0 unless on (namespace, cluster) increase(ottla_operator_restarts_total[5m]) > 0 unless on (namespace, cluster) increase(ottla_leader_elections_total[5m]) > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuestatefails
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot store the state of share groups
      description: The broker cannot read or write `__share_group_state`, so acknowledgements time out and records may be delivered again. Run `ottla cluster health`, and look for partitions of that topic that are offline or below `min.insync.replicas`. Failures within five minutes of a leader election do not count.
  - alert: OttlaQueueMemoryLow
    expr: ottla_share_memory_bytes / ottla_share_memory_limit_bytes > 0.7
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaqueuememorylow
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its memory for share groups
      description: Share groups use over 70% of their memory. As it runs out, the broker blocks the groups that use the most. Raise the broker's memory limit, delete unused groups, or reduce the number of records that are delayed or wait to be written as dead letters.
  - alert: OttlaMirrorFailed
    expr: sum by (namespace, cluster, mirror) (ottla_mirror_partitions{state="FAILED"}) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlamirrorfailed
      summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} has failed partitions: {{ $value }}'
      description: A mirror has stopped copying some partitions, because they would differ from the source. Their records stay readable. `ottla mirror describe NAME` prints each cause and the commands that resolve it.
  - alert: OttlaMirrorLateRecords
    expr: max by (namespace, cluster, mirror, topic) (ottla_mirror_late_records) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlamirrorlaterecords
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} has left {{ $value }} offsets of {{ $labels.topic }} at its source
      description: 'The source has records beyond the point at which the topic became writable here. After a promotion, a producer still writes to the source: move that producer to this cluster. After a failover, these are the records that the failover lost.'
  - alert: OttlaMirrorSourceDown
    expr: max by (namespace, cluster, mirror) (ottla_mirror_source_up) == 0 and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirrorsourcedown
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} cannot read its source
      description: A mirror cannot reach its source cluster. `ottla mirror describe NAME` shows the error. Check the source, the credentials and the network. Copying resumes by itself. If the source is lost, fail over.
  - alert: OttlaMirrorLag
    expr: max by (namespace, cluster, mirror) (ottla_mirror_lag_seconds) > 300 and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0 unless on (namespace, cluster, mirror) ottla_mirror_source_up == 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirrorlag
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} behind
      description: A mirror is more than five minutes behind its source, and a failover would lose those records. That is expected during the first copy, for which `ottla mirror describe NAME --watch` estimates the remaining time. Otherwise look for paused topics, `mirror.replication.throttled.rate`, a quota at the source, and slow followers in this cluster.
  - alert: OttlaMirrorOffsetsStale
    expr: max by (namespace, cluster, mirror) (ottla_mirror_offsets_age_seconds) > 120 and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0 unless on (namespace, cluster, mirror) ottla_mirror_source_up == 0
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirroroffsetsstale
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} does not copy committed offsets
      description: A mirror is not copying committed offsets, so consumers would repeat records after a failover. The mirror needs Describe on the groups at the source, and a route to their coordinators. `ottla mirror describe NAME` shows the error among its warnings.
  - alert: OttlaMirrorSkipsRecords
    expr: sum by (namespace, cluster, mirror) (increase(ottla_mirror_skipped_offsets_total[15m])) > 0
    for: 1m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirrorskipsrecords
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} has missed records that its source deleted
      description: The source deleted records before they were copied; the broker's log has their offsets. Raise the retention at the source, or reduce the lag.
  - alert: OttlaMirrorPromotionStuck
    expr: sum by (namespace, cluster, mirror) (ottla_mirror_partitions{state=~"DRAINING|STOPPING"}) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirrorpromotionstuck
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} does not finish promoting {{ $value }} partitions
      description: A promotion has not made its topics writable within five minutes, so producers that have already moved to this cluster cannot write. `ottla mirror describe NAME` shows what the promotion waits for, usually a producer or an open transaction at the source. Stop that producer, make the source refuse writes, or cancel the promotion. A partition in `STOPPING` waits for its replicas in this cluster.
  - alert: OttlaMirrorIncomplete
    expr: max by (namespace, cluster, mirror) (ottla_mirror_warnings) > 0 and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
    for: 30m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirrorincomplete
      summary: Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} cannot copy some topics, settings, offsets or ACLs
      description: A mirror cannot copy some topics, settings, offsets or ACLs. `ottla mirror describe NAME` lists the warnings. Grant the missing permission at the source, or exclude what you do not need. If a warning names groups that have members at the source, restart those members with this cluster's address.
  - alert: OttlaDiskFailed
    expr: ottla_data_dir_offline > 0
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottladiskfailed
      summary: Log directory {{ $labels.dir }} of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} is offline
      description: The broker cannot read or write its volume. Check that no partition has its only replica there, then delete the claim and the pod. The broker replicates its data from the others.
  - alert: OttlaLogDamaged
    expr: increase(ottla_damaged_logs_total[1h]) > 0 or (ottla_damaged_logs_total > 0 unless ottla_damaged_logs_total offset 1h) or (ottla_damaged_logs_total > 0 and ottla_offline_replicas > 0)
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlalogdamaged
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has found a damaged log
      description: The broker has found a missing, changed or unreadable segment within the last hour, or a damaged replica is still offline. Search its log for `is damaged`, `log not loaded` and `is missing`, which name the partition.
  - alert: OttlaRecordsSetAside
    expr: increase(ottla_records_set_aside_total[1h]) > 0 or (ottla_records_set_aside_total > 0 unless ottla_records_set_aside_total offset 1h)
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlarecordssetaside
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has set committed records aside
      description: Within the last hour, a follower has moved committed records to a *stray log*, a directory that the broker keeps but does not serve. That log may be their only copy. `ottla cluster health` names the log. See Records that were set aside.
  - alert: OttlaCleanupPaused
    expr: max by (namespace, cluster) (ottla_cleanup_paused) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlacleanuppaused
      summary: Retention and compaction of cluster {{ $labels.cluster }} are paused
      description: '`ottla.cleanup.paused` has been true for 15 minutes, usually since a recovery, so the logs grow without limit. Check the settings, and resume retention and compaction.'
  - alert: OttlaCompactionFailed
    expr: ottla_cleaner_uncleanable_partitions > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlacompactionfailed
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot compact {{ $value }} logs, which grow without limit
      description: Compaction has given up on a log. `ottla cluster health` names the partition, and the broker's log names the cause. Remove the cause, and restart the broker.
  - alert: OttlaDiskFull
    expr: ottla_data_dir_full > 0
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottladiskfull
      summary: Log directory {{ $labels.dir }} of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} is full
      description: A log directory is full. The broker refuses writes to the directory, and has handed leadership to other in-sync replicas where they exist. Free space as described for OttlaDiskAlmostFull. You can do so even if no byte is free, and the broker then recovers by itself.
  - alert: OttlaDiskAlmostFull
    expr: ottla_data_dir_free_bytes / ottla_data_dir_total_bytes < 0.1
    for: 5m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottladiskalmostfull
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has {{ $value | humanizePercentage }} of its disk left
      description: Less than 10% of a disk is free.
  - alert: OttlaDiskFillsUp
    expr: predict_linear(ottla_data_dir_free_bytes[6h], 86400) < 0 and ottla_data_dir_free_bytes / ottla_data_dir_total_bytes < 0.4
    for: 1h
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottladiskfillsup
      summary: The disk of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} will be full within a day at this rate
      description: At the rate of the last six hours, the disk will be full within a day. Free space as described for OttlaDiskAlmostFull.
  - alert: OttlaBucketFails
    expr: ottla_tier_bucket_failing > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabucketfails
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot use the bucket; {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})" $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }} {{- else }}how long the disks last is unknown{{ end }}
      description: A broker cannot use the bucket of tiered storage. Producers continue, and the alert says how long the cluster's disks last. `ottla cluster health` prints the store's error; look it up in the table of causes.
  - alert: OttlaUploadsBlocked
    expr: ottla_tier_blocked_partitions > 0 unless ottla_tier_bucket_failing > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlauploadsblocked
      summary: Tiered storage is blocked on broker {{ $labels.broker }} of cluster {{ $labels.cluster }} for {{ $value }} partitions; {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})" $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }} {{- else }}how long the disks last is unknown{{ end }}
      description: The bucket passes its check, but the work on some partitions keeps failing, or a hanging transaction holds their records back. `ottla cluster health` names the partitions and the cause.
  - alert: OttlaBucketReadOnly
    expr: max by (namespace, cluster) (ottla_tier_read_only) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabucketreadonly
      summary: Cluster {{ $labels.cluster }} only reads its bucket, and uploads nothing; {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})" $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }} {{- else }}how long the disks last is unknown{{ end }}
      description: The cluster does not own its folder in the bucket, so all new records stay on its disks. Silence the alert for a drill. Otherwise, see The cluster only reads its bucket.
  - alert: OttlaDiskFillsWithoutUploads
    expr: min by (namespace, cluster) (ottla_tier_disk_full_seconds) < 6 * 3600 and on (namespace, cluster) (ottla_tier_bucket_failing > 0 or ottla_tier_blocked_partitions > 0 or ottla_tier_read_only > 0)
    for: 2m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottladiskfillswithoutuploads
      summary: Uploads of cluster {{ $labels.cluster }} have stopped, and a disk may be full in {{ $value | humanizeDuration }}
      description: The cluster has one of the three problems above, and a disk will be full within six hours. Unless you can remove the cause in that time, expand the volumes or slow the producers down. A lower `local.retention.ms` does not help, because it deletes only records that the bucket confirms.
  - alert: OttlaBucketDamaged
    expr: ottla_tier_damaged_partitions > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlabucketdamaged
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has found damage of {{ $value }} partitions in the bucket
      description: Records in the bucket cannot be read, and consumers stop at them. `ottla cluster health` names the objects. See An object is missing or damaged, and check that no lifecycle rule of the bucket removes more of them.
  - alert: OttlaBucketUpkeepFails
    expr: ottla_tier_upkeep_failing > 0 unless ottla_tier_bucket_failing > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabucketupkeepfails
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot keep the bucket up to date
      description: A broker cannot back up the metadata or the groups, or cannot remove the objects of a deleted topic. Clients are not affected, but a restore would use the last backup that succeeded. `ottla cluster health` prints the cause.
  - alert: OttlaHistoryUnreadable
    expr: ottla_tier_history_unreadable > 0
    for: 5m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlahistoryunreadable
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot read old records from the bucket
      description: The bucket passes its check, but refuses to return some objects, so neither consumers nor a restore can read them. `ottla cluster health` names a partition and the store's error. See Old records cannot be read.
  - alert: OttlaBackupOverdue
    expr: min by (namespace, cluster) (ottla_backup_age_seconds) > 1800
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlabackupoverdue
      summary: The backup of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} old
      description: A restore would lose all that was written in this time, and compaction waits too. `ottla cluster health` names the partition or the transaction that holds the backup back.
  - alert: OttlaProduceSlow
    expr: histogram_quantile(0.99, sum by (namespace, cluster, le) (rate(ottla_request_duration_seconds_bucket{api="Produce", stage="total"}[5m]))) > 1
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaproduceslow
      summary: One in a hundred produce requests to cluster {{ $labels.cluster }} takes over {{ $value | humanizeDuration }}
      description: More than 1% of produce requests take over a second. The dashboard's latency by stage shows whether they wait for disks (`local`), other replicas (`remote`), or slow clients (`send`).
  - alert: OttlaProduceFails
    expr: "sum by (namespace, cluster, error) (rate(ottla_request_errors_total{api=\"Produce\", error!~\"NOT_LEADER_OR_FOLLOWER|FENCED_LEADER_EPOCH|UNKNOWN_TOPIC_OR_PARTITION|UNKNOWN_TOPIC_ID|OUT_OF_ORDER_SEQUENCE_NUMBER|CONCURRENT_TRANSACTIONS\"}[5m])) > 0 unless on (namespace, cluster, error) (\n  rate(ottla_request_errors_total{api=\"Produce\", error=~\"NOT_ENOUGH_REPLICAS.*\"}[5m])\n  and on (namespace, cluster) increase(ottla_leader_elections_total[5m]) > 0)"
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaproducefails
      summary: Producers of cluster {{ $labels.cluster }} are refused with {{ $labels.error }}{{- range printf "topk(3, sum by (topic) (rate(ottla_topic_failed_produce_requests_total{namespace=%q, cluster=%q}[5m])) > 0)" $labels.namespace $labels.cluster | query }}; topic {{ .Labels.topic }}{{ end }}
      description: The brokers keep refusing produce requests. The label `error` is Kafka's error code. Search the logs for `refused Produce` to find the client, its address and the partition. For `NOT_ENOUGH_REPLICAS` or `REQUEST_TIMED_OUT`, run `ottla cluster health`.
  - alert: OttlaRequestMemoryExhausted
    expr: max_over_time(ottla_request_memory_available_bytes[5m]) <= 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlarequestmemoryexhausted
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has no memory left for requests
      description: Requests in flight have exhausted the request memory pool. Raise the memory limit.
  - alert: OttlaLimitNear
    expr: ottla_limit_used_ratio{limit!="queues"} >= 0.8
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlalimitnear
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its limit for {{ $labels.limit }}
      description: A broker uses 80% of one of its limits, and refuses new applications at 100%. `ottla cluster health` names the remedy for that limit. Most limits draw on one reserve of memory, so several can be near at once. `ottla_memory_used_bytes` then shows which use holds the most.
  - alert: OttlaMemoryRefusals
    expr: increase(ottla_memory_refusals_total[10m]) > 0
    for: 1m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamemoryrefusals
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has run out of memory for {{ $labels.use }}
      description: A broker has refused, evicted or delayed something for lack of memory in the last ten minutes. Uses of memory lists what clients see. The broker's log has a line with `is reached` that names the remedy. Refused topics, settings, ACLs, users, connections and queues do not count here; `OttlaLimitNear` covers them.
  - alert: OttlaFileDescriptorsLow
    expr: process_open_fds{cluster!="", broker!=""} / process_max_fds{cluster!="", broker!=""} > 0.8
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlafiledescriptorslow
      summary: Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its file descriptors
      description: Connections and segments use over 80% of the broker's file descriptors. Reduce connections, or raise the limit of the container runtime.
  - alert: OttlaCertificateExpiring
    expr: "min by (namespace, cluster, listener, store, subject) (\n  ottla_tls_certificate_expiration_timestamp_seconds - time() < 14 * 86400\n  < (ottla_tls_certificate_expiration_timestamp_seconds - ottla_tls_certificate_not_before_timestamp_seconds) / 5)"
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlacertificateexpiring
      summary: Certificate {{ $labels.subject }} of listener {{ $labels.listener }} in cluster {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}
      description: 'A certificate in use has less than two weeks and less than a fifth of its lifetime left. Once it has expired, new connections fail. Replace the file or Secret, and the brokers reload it without a restart. If the certificate should have been renewed automatically, check cert-manager or the operator. With `store="truststore"`, the certificate is a trusted CA: change the CA, or remove it if it is no longer used.'
  - alert: OttlaCertificateReloadFails
    expr: max by (namespace, cluster, broker, listener) (ottla_tls_reload_failed) > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlacertificatereloadfails
      summary: Listener {{ $labels.listener }} of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has a problem with its certificates
      description: A key store, trust store or revocation list has changed, but the broker cannot use it and keeps the previous one. For the reason, run `ottla cluster health` or search the broker's log for `cannot reload`. Correct the files before the broker restarts, because it would then have no previous store. If the reason is a node that does not respond, repair the network instead.
  - alert: OttlaRevocationListExpired
    expr: min by (namespace, cluster, listener) (ottla_tls_crl_expiration_timestamp_seconds) < time()
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlarevocationlistexpired
      summary: A revocation list of listener {{ $labels.listener }} in cluster {{ $labels.cluster }} has expired
      description: The time for the next update of a revocation list has passed. The list stays in force, but certificates that were revoked since then are admitted. Repair the job that updates the file.
- name: ottla-operator
  rules:
  - alert: OttlaOperatorAway
    expr: absent(ottla_operator_leader == 1)
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaoperatoraway
      summary: No Ottla operator is active
      description: No operator is active. Run `kubectl get pods -l app.kubernetes.io/component=operator`. Brokers continue to serve clients.
  - alert: OttlaOperatorNotReady
    expr: min by (namespace) (ottla_operator_ready) == 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaoperatornotready
      summary: The operator cannot watch its resources or its Lease
      description: The operator keeps failing to watch its resources or to elect its leader, so some changes are not applied. The operator's log and its `/readyz` name the kind, the namespace and the error. Check the operator's Role in that namespace, or remove a deleted namespace from `operator.watchNamespaces`.
  - alert: OttlaOperatorErrors
    expr: sum by (namespace, kind, reason) (increase(ottla_operator_reconcile_errors_total[10m])) > 3
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaoperatorerrors
      summary: The operator fails to reconcile {{ $labels.kind }} resources ({{ $labels.reason }})
      description: The operator repeatedly fails to reconcile resources. Its log names the failing request. A common cause is a missing RBAC permission.
  - alert: OttlaClusterNotReady
    expr: "max by (namespace, cluster) (ottla_operator_cluster_problem{problem=\"not_ready\"}) > 0 unless on (namespace, cluster) (\n  (ottla_broker_fenced > 0 or ottla_under_replicated_partitions > 0)\n  and on (namespace, cluster) sum by (namespace, cluster) (ottla_active_controller) == 1\n  and on (namespace, cluster) sum by (namespace, cluster) (ottla_offline_partitions) == 0\n  and on (namespace, cluster) sum by (namespace, cluster) (ottla_under_min_isr_partitions) == 0)"
    for: 10m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlaclusternotready
      summary: Cluster {{ $labels.cluster }} is not Ready
      description: '`kubectl describe clusters.ottla.dev/CLUSTER` shows the condition `Ready` with its reason.'
  - alert: OttlaClusterStalled
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="stalled"}) > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaclusterstalled
      summary: The spec of cluster {{ $labels.cluster }} cannot be applied
      description: Kubernetes or the brokers refuse part of the spec. `kubectl describe clusters.ottla.dev/CLUSTER` shows the condition `Stalled` with the exact reason.
  - alert: OttlaClaimDeleted
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="claim_deleted"}) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlaclaimdeleted
      summary: A volume claim of cluster {{ $labels.cluster }} was deleted
      description: 'A broker''s PersistentVolumeClaim was deleted, and Kubernetes keeps it only as long as the pod exists. Do not delete the pod or drain its node. The condition `VolumesAtRisk` names the claims: replace or rescue their volumes.'
  - alert: OttlaVolumeLimitReached
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="volume_limit"}) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlavolumelimitreached
      summary: A volume of cluster {{ $labels.cluster }} is filling up and cannot grow
      description: A volume is filling up, and `autoGrow` cannot expand it. The condition `VolumeLimitReached` names the claim and the cause. Raise the limit, add brokers, or lower the retention.
  - alert: OttlaCaLost
    expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="ca_lost"}) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      runbook: docs/alerts.md#ottlacalost
      summary: The Secret of a CA of cluster {{ $labels.cluster }} was deleted
      description: The Secret of the cluster CA or of the clients CA was deleted, so the operator cannot renew certificates. Restore the Secret, or request a new CA.
  - alert: OttlaTopicNotReady
    expr: max by (namespace, cluster) (ottla_operator_topics_not_ready) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlatopicnotready
      summary: '{{ $value }} Topics of cluster {{ $labels.cluster }} are not Ready'
      description: '`kubectl get topics.ottla.dev -o wide` shows each Topic with its reason. Topics that are `Moving` or `Mirrored` do not count.'
  - alert: OttlaUserNotReady
    expr: max by (namespace, cluster) (ottla_operator_users_not_ready) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlausernotready
      summary: '{{ $value }} Users of cluster {{ $labels.cluster }} are not Ready'
      description: '`kubectl get users.ottla.dev -o wide` shows each User with its reason.'
  - alert: OttlaGroupNotReady
    expr: max by (namespace, cluster) (ottla_operator_groups_not_ready) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlagroupnotready
      summary: '{{ $value }} Groups of cluster {{ $labels.cluster }} are not Ready'
      description: '`kubectl get groups.ottla.dev -o wide` shows each Group with its reason.'
  - alert: OttlaMirrorNotReady
    expr: max by (namespace, cluster) (ottla_operator_mirrors_not_ready) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlamirrornotready
      summary: '{{ $value }} Mirrors of cluster {{ $labels.cluster }} are not Ready'
      description: '`kubectl get mirrors.ottla.dev` shows each Mirror with its reason.'
  - alert: OttlaRollWaits
    expr: max by (namespace, cluster, reason) (ottla_operator_roll_waiting) > 0 unless on (namespace, cluster) increase(ottla_operator_restarts_total[2m]) > 0
    for: 30m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlarollwaits
      summary: 'The rolling restart of cluster {{ $labels.cluster }} is blocked: {{ $labels.reason }}'
      description: 'A rolling restart has been blocked for half an hour. The label `reason` names the cause: usually a broker that is not in sync yet, or whose pod does not start. If the image or a setting is wrong, correct it in the Cluster, and the rolling restart resumes.'
  - alert: OttlaOperationWaits
    expr: max by (namespace, cluster, operation) (ottla_operator_operation_remaining > 0 and changes(ottla_operator_operation_remaining[5m]) == 0) unless on (namespace, cluster) (changes(ottla_move_copied_offsets[5m]) > 0 or ottla_move_throttled == 1)
    for: 30m
    labels:
      severity: warning
    annotations:
      runbook: docs/alerts.md#ottlaoperationwaits
      summary: The operation {{ $labels.operation }} of cluster {{ $labels.cluster }} makes no progress
      description: 'Scaling or a rebalancing has made no progress for over half an hour: no broker has joined or left, and no replica was copied. `kubectl describe clusters.ottla.dev/CLUSTER` shows in `status.step` what the operator waits for, such as a pod that cannot be scheduled, or a topic with more replicas than brokers would remain.'
