# The findings about disks and logs. generate.py describes the fields.

DiskFailed:
  severity: critical
  text: log directory {dir} of broker {broker}{of_cluster} is offline
  remedy: repair or replace the disk and restart the broker; see docs/troubleshoot/disks.md
  alert:
    expr: ottla_data_dir_offline > 0
  runbook: |
    The broker cannot read or write its volume. Check that no partition has its only replica there, then delete
    the claim and the pod. The broker replicates its data from the others.

LogDamaged:
  severity: warning
  text: broker {broker}{of_cluster} has found a damaged log
  alert:
    # The second part covers damage that a broker found before its first scrape.
    expr: >-
      increase(ottla_damaged_logs_total[1h]) > 0
      or (ottla_damaged_logs_total > 0 unless ottla_damaged_logs_total offset 1h)
      or (ottla_damaged_logs_total > 0 and ottla_offline_replicas > 0)
  runbook: |
    The broker has found a missing, changed or unreadable segment within the last hour, or a damaged replica is
    still offline. Search its log for `is damaged`, `log not loaded` and `is missing`, which name the partition.

    - If `ottla_offline_replicas` is 0, the replica is being copied again. Once `ottla cluster health` shows it in
      sync, remove its `-stray` directory to free the space.
    - Otherwise no other replica can lead. Keep the volume, and follow
      [The last replica is damaged](troubleshoot/disks.md#the-last-replica-is-damaged).

    Repeated damage means that the disk is failing, or that another program changes the files.

RecordsSetAside:
  severity: warning
  text: broker {broker}{of_cluster} has set committed records aside
  alert:
    expr: >-
      increase(ottla_records_set_aside_total[1h]) > 0
      or (ottla_records_set_aside_total > 0 unless ottla_records_set_aside_total offset 1h)
  runbook: |
    Within the last hour, a follower has moved committed records to a *stray log*, a directory that the broker
    keeps but does not serve. That log may be their only copy. `ottla cluster health` names the log. See
    [Records that were set aside](troubleshoot/recovery.md#records-that-were-set-aside).

CleanupPaused:
  severity: notice
  text: retention and compaction{of_cluster} are paused
  remedy: check the topics' settings, then `ottla config delete brokers ottla.cleanup.paused`
  alert:
    expr: max by (namespace, cluster) (ottla_cleanup_paused) > 0
    for: 15m
  runbook: |
    `ottla.cleanup.paused` has been true for 15 minutes, usually since a recovery, so the logs grow without limit.
    Check the settings, and
    [resume retention and compaction](troubleshoot/recovery.md#resume-retention-and-compaction).

CompactionFailed:
  severity: warning
  text: broker {broker}{of_cluster} cannot compact {logs}, which grow without limit
  remedy: >-
    look for `the log cannot be cleaned` in the log of broker {broker}, remove the cause, and restart it
  alert:
    expr: ottla_cleaner_uncleanable_partitions > 0
    for: 5m
    values:
      logs: "{{ $value }} logs"
  runbook: |
    Compaction has [given up on a log](troubleshoot/disks.md#a-log-cannot-be-compacted). `ottla cluster health`
    names the partition, and the broker's log names the cause. Remove the cause, and restart the broker.

DiskFull:
  severity: critical
  text: log directory {dir} of broker {broker}{of_cluster} is full
  remedy: free space, {shrink} or expand the volume; `ottla cluster dirs --broker {broker}`
  alert:
    expr: ottla_data_dir_full > 0
  runbook: |
    A log directory is full. The broker refuses writes to the directory, and has handed leadership to other
    in-sync replicas where they exist. Free space as described for [OttlaDiskAlmostFull](#ottladiskalmostfull).
    You can do so [even if no byte is free](troubleshoot/disks.md#a-disk-is-full), and the broker then recovers by
    itself.

DiskAlmostFull:
  severity: critical
  text: broker {broker}{of_cluster} has {value} of its disk left
  alert:
    expr: ottla_data_dir_free_bytes / ottla_data_dir_total_bytes < 0.1
    for: 5m
    values:
      value: "{{ $value | humanizePercentage }}"
  runbook: |
    Less than 10% of a disk is free. Before [the disk is full](#ottladiskfull), do one of the following:

    - Lower `retention.ms` or `retention.bytes` of the largest topics, which the Topics dashboard shows.
    - Delete topics.
    - Raise `storage.size`, if the storage class supports expansion.
    - Add brokers.

DiskFillsUp:
  severity: warning
  text: the disk of broker {broker}{of_cluster} will be full within a day at this rate
  alert:
    expr: >-
      predict_linear(ottla_data_dir_free_bytes[6h], 86400) < 0
      and ottla_data_dir_free_bytes / ottla_data_dir_total_bytes < 0.4
    for: 1h
  runbook: |
    At the rate of the last six hours, the disk will be full within a day. Free space as described for
    [OttlaDiskAlmostFull](#ottladiskalmostfull).

ControllerDiskFull:
  severity: critical
  text: the disk of controller {id} is full
  remedy: free or add space on its volume

InodesExhausted:
  severity: critical
  text: log directory {dir} of broker {broker} is full
  remedy: remove other files, {shrink}, or raise segment.bytes and segment.ms; `df -i {dir}`

LogOffline:
  severity: critical
  text: the log of {partition} on broker {broker} is offline
  remedy: >-
    remove the cause and restart the broker, or see docs/troubleshoot/disks.md#the-last-replica-is-damaged

StrayLogs:
  severity: notice
  text: broker {broker} has stray logs
  remedy: they may hold the only copy of some records; see docs/troubleshoot/recovery.md#stray-logs

StrayLogsUnknown:
  severity: warning
  text: the stray logs of broker {broker} are unknown
  remedy: check the disk and its permissions

DirectoriesUneven:
  severity: notice
  text: the log directories of broker {broker} are uneven
  remedy: "`ottla cluster balance-dirs --broker {broker} --execute`"
