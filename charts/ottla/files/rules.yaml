# Prometheus alerting rules. docs/alerts.md has a section for each. Brokers' series have the labels namespace,
# cluster, broker and pod, as the chart's PodMonitor sets them.
groups:
  - name: ottla-brokers
    rules:
      # Deleted or unscheduled pods are not scrape targets, so only the operator knows of them.
      - alert: OttlaClusterDown
        expr: >-
          max by (namespace, cluster) (up{cluster!="", broker!=""}) == 0
          or max by (namespace, cluster) (ottla_operator_cluster_problem{problem="down"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlaclusterdown
          summary: 'No broker of cluster {{ $labels.cluster }} responds'
      - alert: OttlaPartitionsOffline
        expr: sum by (namespace, cluster) (ottla_offline_partitions) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlapartitionsoffline
          summary: >-
            {{ $value }} partitions of cluster {{ $labels.cluster }} have no leader
            {{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})"
            $labels.namespace $labels.cluster "offline" | query }}; topic {{ .Labels.topic }}{{ end }}
          description: These partitions are unavailable until a broker with an up-to-date replica rejoins.
      - alert: OttlaPartitionsUnderMinIsr
        expr: sum by (namespace, cluster) (ottla_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlapartitionsunderminisr
          summary: >-
            {{ $value }} partitions of cluster {{ $labels.cluster }} refuse acks=all
            {{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})"
            $labels.namespace $labels.cluster "under_min_isr" | query }}; topic {{ .Labels.topic }}{{ end }}
          description: The ISR is smaller than min.insync.replicas. Consumers can read only the records that are already committed.
      - alert: OttlaPartitionsUnderReplicated
        # During a long rolling restart some broker is always out of sync, but not the same one. The last term finds
        # a planned restart that began recently without the operator, as in a node drain.
        expr: >-
          sum by (namespace, cluster) (ottla_under_replicated_partitions) > 0
          unless on (namespace, cluster)
          max by (namespace, cluster) (increase(ottla_operator_restarts_total[5m])) > 0
          unless on (namespace, cluster) (max by (namespace, cluster, id) (ottla_broker_restarting) > 0
          unless max by (namespace, cluster, id) (ottla_broker_restarting offset 5m) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlapartitionsunderreplicated
          summary: >-
            {{ $value }} partitions of cluster {{ $labels.cluster }} have replicas out of sync
            {{- range printf "topk(3, ottla_topic_unhealthy_partitions{namespace=%q, cluster=%q, state=%q})"
            $labels.namespace $labels.cluster "under_replicated" | query }}; topic {{ .Labels.topic }}{{ end }}
          description: No data is lost, but broker restarts wait until the replicas have caught up.
      - alert: OttlaBrokersFenced
        expr: max by (namespace, cluster, id) (ottla_broker_fenced) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlabrokersfenced
          summary: 'Broker {{ $labels.id }} of cluster {{ $labels.cluster }} is fenced'
          description: A fenced broker leads no partition and is in no ISR.
      - alert: OttlaFollowerSlow
        expr: >-
          max by (namespace, cluster, follower) (ottla_follower_lag_seconds) >= 1
          unless on (namespace, cluster, follower)
          label_replace(max_over_time(ottla_broker_fenced[10m]) > 0, "follower", "$1", "id", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlafollowerslow
          summary: 'Broker {{ $labels.follower }} of cluster {{ $labels.cluster }} lags {{ $value | humanizeDuration }} behind its leaders'
          description: While the broker is in the ISR, producers with acks=all wait for it.
      - alert: OttlaMoveStalled
        # With a low throttle, one large batch can be followed by a long wait.
        expr: >-
          sum by (namespace, cluster, follower) (changes(ottla_move_copied_offsets[5m]) and ottla_move_copied_offsets) == 0
          unless on (namespace, cluster, follower) ottla_move_throttled == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamovestalled
          summary: 'Broker {{ $labels.follower }} of cluster {{ $labels.cluster }} does not copy the replicas that are moving to it'
          description: A drain, a rebalancing or another reassignment is blocked or paused.
      - alert: OttlaUncleanLeaderElection
        # The second term finds an election before the first scrape of a new pod, as after a power outage.
        expr: >-
          sum by (namespace, cluster) (increase(ottla_unclean_leader_elections_total[15m]) > 0
          or ottla_unclean_leader_elections_total > 0 and time() - process_start_time_seconds < 900)
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlauncleanleaderelection
          summary: 'Cluster {{ $labels.cluster }} has elected a leader that may lack acknowledged records'
      - alert: OttlaConsumerLag
        # The queue alerts use `unless`, so that they also work with brokers that report no due jobs.
        expr: >-
          max by (namespace, cluster, group) (ottla_group_lag_seconds{group!~"console-consumer-.*|console-share-consumer"}) > 600
          unless on (namespace, cluster, group) ottla_share_group_due_records == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaconsumerlag
          summary: >-
            Group {{ $labels.group }} of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} behind
            {{- range printf "topk(3, max by (topic) (ottla_group_topic_lag_seconds{namespace=%q, cluster=%q, group=%q}) > 600)"
            $labels.namespace $labels.cluster $labels.group | query }}; topic {{ .Labels.topic }}{{ end }}
      - alert: OttlaRecordsMissed
        # The lag has no age once all unread records are gone, so OttlaConsumerLag ends at this moment.
        expr: max by (namespace, cluster, group) (ottla_group_missed_records{group!~"console-consumer-.*"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlarecordsmissed
          summary: 'Retention has deleted records that group {{ $labels.group }} of cluster {{ $labels.cluster }} had not read'
      - alert: OttlaGroupsLeftOut
        expr: ottla_groups_left_out > 0 or ottla_share_groups_left_out > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlagroupsleftout
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} does not report the lag of all its groups'
          description: A limit on series is reached, so the omitted groups raise no alert if they fall behind.
      - alert: OttlaRebalanceStuck
        expr: max by (namespace, cluster, group) (ottla_group_state{state=~"PreparingRebalance|CompletingRebalance|Reconciling"})
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlarebalancestuck
          summary: 'Group {{ $labels.group }} of cluster {{ $labels.cluster }} does not finish rebalancing'
      - alert: OttlaQueueStalled
        # On a gauge, resets() counts the decreases.
        expr: >-
          max by (namespace, cluster, group, topic) (ottla_share_group_records{state="available"} > 0
          and resets(ottla_share_group_records{state="available"}[5m]) == 0)
          and on (namespace, cluster, group) ottla_group_members > 0
          unless on (namespace, cluster, group) ottla_share_group_due_records == 0
          unless on (namespace, cluster, group) ottla_share_group_oldest_due_seconds < 60
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuestalled
          summary: 'Share group {{ $labels.group }} of cluster {{ $labels.cluster }} does not reduce its backlog in {{ $labels.topic }}'
      - alert: OttlaQueueWithoutConsumers
        expr: >-
          max by (namespace, cluster, group, topic)
          (ottla_share_group_records{state="available", group!="console-share-consumer"}) > 0
          and on (namespace, cluster, group) ottla_group_members == 0
          unless on (namespace, cluster, group) ottla_share_group_due_records == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuewithoutconsumers
          summary: 'Share group {{ $labels.group }} of cluster {{ $labels.cluster }} has no consumer for {{ $value }} records of {{ $labels.topic }}'
      - alert: OttlaQueueRecordsGivenUp
        expr: max by (namespace, cluster, group, topic) (increase(ottla_share_group_dead_records_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuerecordsgivenup
          summary: 'Share group {{ $labels.group }} of cluster {{ $labels.cluster }} has given up records of {{ $labels.topic }}'
      - alert: OttlaQueueJobsRemoved
        # The second part covers jobs that a broker counted before its first scrape.
        expr: >-
          sum by (namespace, cluster) (increase(ottla_share_outcomes_total{outcome="removed"}[15m]) > 0
          or ottla_share_outcomes_total{outcome="removed"} > 0 and ignoring (outcome) time() - process_start_time_seconds < 900)
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuejobsremoved
          summary: 'Cluster {{ $labels.cluster }} has removed jobs that a share group had not finished'
      - alert: OttlaQueueRetentionNearLimit
        expr: max by (namespace, cluster, topic) (ottla_share_retained_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueueretentionnearlimit
          summary: 'Topic {{ $labels.topic }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its space for unfinished jobs'
      - alert: OttlaQueueKeepsMuch
        expr: max by (namespace, cluster, group, topic) (ottla_share_large_backlog_bytes) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuekeepsmuch
          summary: 'Queue {{ $labels.group }} of cluster {{ $labels.cluster }} keeps {{ $value | humanize1024 }}B of {{ $labels.topic }} on a broker'
      - alert: OttlaQueueBlocked
        expr: max by (namespace, cluster, group) (ottla_share_group_blocked) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueueblocked
          summary: 'Share group {{ $labels.group }} of cluster {{ $labels.cluster }} is blocked by a limit of a broker'
      - alert: OttlaDeadLettersFail
        expr: increase(ottla_share_dead_letter_failures_total[2m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottladeadlettersfail
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot write dead letters'
      - alert: OttlaQueueStateFails
        # Restarts and reassignments move share coordinators, which fails some calls.
        expr: >-
          increase(ottla_share_state_failures_total[2m]) > 0
          unless on (namespace, cluster) increase(ottla_operator_restarts_total[5m]) > 0
          unless on (namespace, cluster) increase(ottla_leader_elections_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuestatefails
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot store the state of share groups'
      - alert: OttlaQueueMemoryLow
        expr: ottla_share_memory_bytes / ottla_share_memory_limit_bytes > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaqueuememorylow
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its memory for share groups'
      - alert: OttlaMirrorFailed
        expr: sum by (namespace, cluster, mirror) (ottla_mirror_partitions{state="FAILED"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlamirrorfailed
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} has {{ $value }} failed partitions'
      - alert: OttlaMirrorLateRecords
        expr: max by (namespace, cluster, mirror, topic) (ottla_mirror_late_records) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlamirrorlaterecords
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} has left {{ $value }} offsets of {{ $labels.topic }} at its source'
      - alert: OttlaMirrorSourceDown
        # A mirror that is paused or promoted does not need its source.
        expr: >-
          max by (namespace, cluster, mirror) (ottla_mirror_source_up) == 0
          and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirrorsourcedown
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} cannot reach its source'
      - alert: OttlaMirrorLag
        expr: >-
          max by (namespace, cluster, mirror) (ottla_mirror_lag_seconds) > 300
          and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
          unless on (namespace, cluster, mirror) ottla_mirror_source_up == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirrorlag
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} behind'
      - alert: OttlaMirrorOffsetsStale
        expr: >-
          max by (namespace, cluster, mirror) (ottla_mirror_offsets_age_seconds) > 120
          and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
          unless on (namespace, cluster, mirror) ottla_mirror_source_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirroroffsetsstale
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} does not copy committed offsets'
      - alert: OttlaMirrorSkipsRecords
        expr: sum by (namespace, cluster, mirror) (increase(ottla_mirror_skipped_offsets_total[15m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirrorskipsrecords
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} has missed records that its source deleted'
      - alert: OttlaMirrorPromotionStuck
        expr: sum by (namespace, cluster, mirror) (ottla_mirror_partitions{state=~"DRAINING|STOPPING"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirrorpromotionstuck
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} does not finish promoting {{ $value }} partitions'
      - alert: OttlaMirrorIncomplete
        expr: >-
          max by (namespace, cluster, mirror) (ottla_mirror_warnings) > 0
          and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirrorincomplete
          summary: 'Mirror {{ $labels.mirror }} of cluster {{ $labels.cluster }} cannot copy some topics, settings, offsets or ACLs'
      - alert: OttlaTransactionHangs
        expr: max by (namespace, cluster, topic, partition, producer_id, start_offset) (ottla_late_transaction_idle_seconds)
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlatransactionhangs
          summary: >-
            A transaction of producer {{ $labels.producer_id }} blocks {{ $labels.topic }}-{{ $labels.partition }}
            of cluster {{ $labels.cluster }} at offset {{ $labels.start_offset }}
          description: Consumers with isolation.level=read_committed cannot pass it, and neither can compaction.
      - alert: OttlaNoController
        # A broker's session proves that there is a controller, even if Prometheus cannot reach it.
        expr: >-
          sum by (namespace, cluster) (ottla_active_controller) > 1
          or sum by (namespace, cluster) (ottla_active_controller) == 0
          unless on (namespace, cluster) ottla_controller_session > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlanocontroller
          summary: 'Cluster {{ $labels.cluster }} has {{ $value }} active controllers'
          description: >-
            Without a controller, no leader is elected, groups and transactions stop, and partitions with more than
            one in-sync replica refuse writes.
      - alert: OttlaZoneLossNotTolerated
        # The other causes pass with a restart, or follow from the size of the cluster or from a user's settings.
        expr: max by (namespace, cluster, cause) (ottla_failure_domain_at_risk{kind="zone", cause=~"voters|displaced|assignment"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlazonelossnottolerated
          summary: 'Cluster {{ $labels.cluster }} would not survive the loss of a zone ({{ $labels.cause }})'
          description: >-
            Other voters or another assignment would survive it. `ottla cluster health` shows the remedy, which
            for replicas is `ottla cluster rebalance --execute`.
      - alert: OttlaBrokerUnreachable
        expr: up{cluster!="", broker!=""} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlabrokerunreachable
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} does not answer Prometheus'
      - alert: OttlaBrokerRestarts
        expr: changes(process_start_time_seconds{cluster!="", broker!=""}[30m]) > 3
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlabrokerrestarts
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} restarted {{ $value }} times in half an hour'
      - alert: OttlaDiskFailed
        expr: ottla_data_dir_offline > 0
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottladiskfailed
          summary: 'The disk of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} failed ({{ $labels.dir }})'
      - alert: OttlaLogDamaged
        # The second part covers damage that a broker found before its first scrape.
        expr: >-
          increase(ottla_damaged_logs_total[1h]) > 0
          or (ottla_damaged_logs_total > 0 unless ottla_damaged_logs_total offset 1h)
          or (ottla_damaged_logs_total > 0 and ottla_offline_replicas > 0)
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlalogdamaged
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has found a damaged log'
      - alert: OttlaRecordsSetAside
        expr: >-
          increase(ottla_records_set_aside_total[1h]) > 0
          or (ottla_records_set_aside_total > 0 unless ottla_records_set_aside_total offset 1h)
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlarecordssetaside
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has set committed records aside'
      - alert: OttlaCleanupPaused
        expr: max by (namespace, cluster) (ottla_cleanup_paused) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlacleanuppaused
          summary: 'Retention and compaction of cluster {{ $labels.cluster }} are paused'
      - alert: OttlaCompactionFailed
        expr: ottla_cleaner_uncleanable_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlacompactionfailed
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has given up compacting {{ $value }} partitions'
          description: These logs keep growing, and keep the values that were replaced or deleted.
      - alert: OttlaDiskFull
        expr: ottla_data_dir_full > 0
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottladiskfull
          summary: 'The disk of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} is full ({{ $labels.dir }})'
      - alert: OttlaDiskAlmostFull
        expr: ottla_data_dir_free_bytes / ottla_data_dir_total_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottladiskalmostfull
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has {{ $value | humanizePercentage }} of its disk left'
          description: A broker with a full disk refuses produce requests. Expand the volume or lower the retention.
      - alert: OttlaDiskFillsUp
        expr: >-
          predict_linear(ottla_data_dir_free_bytes[6h], 86400) < 0
          and ottla_data_dir_free_bytes / ottla_data_dir_total_bytes < 0.4
        for: 1h
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottladiskfillsup
          summary: 'The disk of broker {{ $labels.broker }} of cluster {{ $labels.cluster }} will be full within a day at this rate'
      - alert: OttlaBucketFails
        # Followers keep what their leader cannot upload, so the forecasts cover all disks of the cluster.
        expr: ottla_tier_bucket_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlabucketfails
          summary: >-
            Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot use the bucket;
            {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})"
            $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }}
            {{- else }}how long the disks last is unknown{{ end }}
          description: The disks fill, and records that are only in the bucket may be unreadable.
      - alert: OttlaUploadsBlocked
        expr: ottla_tier_blocked_partitions > 0 unless ottla_tier_bucket_failing > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlauploadsblocked
          summary: >-
            Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot tier {{ $value }} partitions;
            {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})"
            $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }}
            {{- else }}how long the disks last is unknown{{ end }}
          description: The records of these partitions stay on the disks, and a restore would lack them.
      - alert: OttlaBucketReadOnly
        expr: max by (namespace, cluster) (ottla_tier_read_only) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlabucketreadonly
          summary: >-
            Cluster {{ $labels.cluster }} only reads its bucket;
            {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})"
            $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }}
            {{- else }}how long the disks last is unknown{{ end }}
          description: The cluster does not own its folder in the bucket, and uploads nothing. This is normal in a drill.
      - alert: OttlaDiskFillsWithoutUploads
        # The forecast assumes that nothing is uploaded, so it can be short on a healthy cluster.
        expr: >-
          min by (namespace, cluster) (ottla_tier_disk_full_seconds) < 6 * 3600
          and on (namespace, cluster)
          (ottla_tier_bucket_failing > 0 or ottla_tier_blocked_partitions > 0 or ottla_tier_read_only > 0)
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottladiskfillswithoutuploads
          summary: 'Uploads of cluster {{ $labels.cluster }} have stopped, and a disk may be full in {{ $value | humanizeDuration }}'
          description: A broker with a full disk refuses produce requests. Repair the uploads, or expand the volumes.
      - alert: OttlaBucketDamaged
        expr: ottla_tier_damaged_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlabucketdamaged
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has found missing or damaged objects of {{ $value }} partitions'
          description: Consumers cannot read past these offsets.
      - alert: OttlaBucketUpkeepFails
        expr: ottla_tier_upkeep_failing > 0 unless ottla_tier_bucket_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlabucketupkeepfails
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot write backups to the bucket, or remove deleted topics from it'
          description: A restore may get outdated settings and committed offsets.
      - alert: OttlaProduceSlow
        expr: >-
          histogram_quantile(0.99, sum by (namespace, cluster, le)
          (rate(ottla_request_duration_seconds_bucket{api="Produce", stage="total"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaproduceslow
          summary: 'One in a hundred produce requests to cluster {{ $labels.cluster }} takes over {{ $value | humanizeDuration }}'
      - alert: OttlaProduceFails
        # The excluded errors only send a producer to another leader, or make it wait for its previous transaction.
        # Transactional producers also get NOT_ENOUGH_REPLICAS while their coordinator moves.
        expr: >-
          sum by (namespace, cluster, error) (rate(ottla_request_errors_total{api="Produce",
          error!~"NOT_LEADER_OR_FOLLOWER|FENCED_LEADER_EPOCH|UNKNOWN_TOPIC_OR_PARTITION|UNKNOWN_TOPIC_ID|OUT_OF_ORDER_SEQUENCE_NUMBER|CONCURRENT_TRANSACTIONS"}[5m])) > 0
          unless on (namespace, cluster, error) (
            rate(ottla_request_errors_total{api="Produce", error=~"NOT_ENOUGH_REPLICAS.*"}[5m])
            and on (namespace, cluster) increase(ottla_leader_elections_total[5m]) > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaproducefails
          summary: >-
            Producers of cluster {{ $labels.cluster }} are refused with {{ $labels.error }}
            {{- range printf "topk(3, sum by (topic) (rate(ottla_topic_failed_produce_requests_total{namespace=%q, cluster=%q}[5m])) > 0)"
            $labels.namespace $labels.cluster | query }}; topic {{ .Labels.topic }}{{ end }}
      - alert: OttlaRequestMemoryExhausted
        expr: max_over_time(ottla_request_memory_available_bytes[5m]) <= 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlarequestmemoryexhausted
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has no memory left for requests'
          description: Clients are throttled, but no data is lost. Raise the broker's memory limit.
      - alert: OttlaLimitNear
        # Share groups have an earlier alert of their own.
        expr: ottla_limit_used_ratio{limit!="queues"} >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlalimitnear
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its limit for {{ $labels.limit }}'
      - alert: OttlaMemoryRefusals
        expr: increase(ottla_memory_refusals_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamemoryrefusals
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} has run out of memory for {{ $labels.use }}'
      - alert: OttlaFileDescriptorsLow
        expr: process_open_fds{cluster!="", broker!=""} / process_max_fds{cluster!="", broker!=""} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlafiledescriptorslow
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its file descriptors'
      - alert: OttlaCertificateExpiring
        # The second condition spares short-lived certificates that are renewed on time.
        expr: >-
          min by (namespace, cluster, listener, store, subject) (
            ottla_tls_certificate_expiration_timestamp_seconds - time() < 14 * 86400
            < (ottla_tls_certificate_expiration_timestamp_seconds - ottla_tls_certificate_not_before_timestamp_seconds) / 5)
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlacertificateexpiring
          summary: 'Certificate {{ $labels.subject }} of listener {{ $labels.listener }} in cluster {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}'
      - alert: OttlaCertificateReloadFails
        expr: max by (namespace, cluster, broker, listener) (ottla_tls_reload_failed) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlacertificatereloadfails
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster }} cannot use the new certificate of listener {{ $labels.listener }}'
      - alert: OttlaRevocationListExpired
        expr: min by (namespace, cluster, listener) (ottla_tls_crl_expiration_timestamp_seconds) < time()
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlarevocationlistexpired
          summary: 'A revocation list of listener {{ $labels.listener }} in cluster {{ $labels.cluster }} has expired'
  - name: ottla-operator
    rules:
      - alert: OttlaOperatorAway
        expr: absent(ottla_operator_leader == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaoperatoraway
          summary: No Ottla operator is active
          description: Brokers keep running and failing over, but changes to Clusters and Topics are not applied.
      - alert: OttlaOperatorNotReady
        expr: min by (namespace) (ottla_operator_ready) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaoperatornotready
          summary: The operator cannot watch its resources or its Lease
      - alert: OttlaOperatorErrors
        expr: sum by (namespace, kind, reason) (increase(ottla_operator_reconcile_errors_total[10m])) > 3
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaoperatorerrors
          summary: 'The operator fails to reconcile {{ $labels.kind }} resources ({{ $labels.reason }})'
      - alert: OttlaClusterNotReady
        # A Cluster that starts without a broker is unready. That has its own warnings while all partitions are writable.
        expr: >-
          max by (namespace, cluster) (ottla_operator_cluster_problem{problem="not_ready"}) > 0
          unless on (namespace, cluster) (
            (ottla_broker_fenced > 0 or ottla_under_replicated_partitions > 0)
            and on (namespace, cluster) sum by (namespace, cluster) (ottla_active_controller) == 1
            and on (namespace, cluster) sum by (namespace, cluster) (ottla_offline_partitions) == 0
            and on (namespace, cluster) sum by (namespace, cluster) (ottla_under_min_isr_partitions) == 0)
        for: 10m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlaclusternotready
          summary: 'Cluster {{ $labels.cluster }} is not Ready'
          description: Clients may be unable to connect, write or read. The condition Ready has the reason.
      - alert: OttlaClusterStalled
        expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="stalled"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaclusterstalled
          summary: 'The spec of cluster {{ $labels.cluster }} cannot be applied'
      - alert: OttlaClaimDeleted
        expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="claim_deleted"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlaclaimdeleted
          summary: 'A volume claim of cluster {{ $labels.cluster }} was deleted'
          description: The volume lasts only as long as its pod. Do not delete or evict that pod.
      - alert: OttlaVolumeLimitReached
        expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="volume_limit"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlavolumelimitreached
          summary: 'A volume of cluster {{ $labels.cluster }} is filling up and cannot grow'
      - alert: OttlaCaLost
        expr: max by (namespace, cluster) (ottla_operator_cluster_problem{problem="ca_lost"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/alerts.md#ottlacalost
          summary: 'The Secret of a CA of cluster {{ $labels.cluster }} was deleted'
          description: Clients can connect until the certificates expire. Restore the Secret.
      - alert: OttlaTopicNotReady
        expr: max by (namespace, cluster) (ottla_operator_topics_not_ready) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlatopicnotready
          summary: '{{ $value }} Topics of cluster {{ $labels.cluster }} are not Ready'
      - alert: OttlaUserNotReady
        expr: max by (namespace, cluster) (ottla_operator_users_not_ready) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlausernotready
          summary: '{{ $value }} Users of cluster {{ $labels.cluster }} are not Ready'
      - alert: OttlaGroupNotReady
        expr: max by (namespace, cluster) (ottla_operator_groups_not_ready) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlagroupnotready
          summary: '{{ $value }} Groups of cluster {{ $labels.cluster }} are not Ready'
      - alert: OttlaMirrorNotReady
        expr: max by (namespace, cluster) (ottla_operator_mirrors_not_ready) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlamirrornotready
          summary: '{{ $value }} Mirrors of cluster {{ $labels.cluster }} are not Ready'
      - alert: OttlaRollWaits
        expr: >-
          max by (namespace, cluster, reason) (ottla_operator_roll_waiting) > 0
          unless on (namespace, cluster) increase(ottla_operator_restarts_total[2m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlarollwaits
          summary: 'The rolling restart of cluster {{ $labels.cluster }} is blocked: {{ $labels.reason }}'
      - alert: OttlaOperationWaits
        # A large partition can take hours to move, so copying counts as progress.
        expr: >-
          max by (namespace, cluster, operation)
          (ottla_operator_operation_remaining > 0 and changes(ottla_operator_operation_remaining[5m]) == 0)
          unless on (namespace, cluster) (changes(ottla_move_copied_offsets[5m]) > 0 or ottla_move_throttled == 1)
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook: docs/alerts.md#ottlaoperationwaits
          summary: 'The operation {{ $labels.operation }} of cluster {{ $labels.cluster }} makes no progress'
