# The findings about tiered storage. generate.py describes the fields.

BucketFails:
  severity: warning
  text: broker {broker}{of_cluster} cannot use the bucket
  remedy: >-
    check the store, the credentials and the ottla.tier settings; see docs/troubleshoot/tiered-storage.md
  alert:
    # Followers keep what their leader cannot upload, so the forecasts cover all disks of the cluster.
    expr: ottla_tier_bucket_failing > 0
    for: 5m
    detail: >-
      ; {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})" $labels.namespace
      $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }} {{- else }}how
      long the disks last is unknown{{ end }}
  runbook: |
    A broker cannot use the bucket of [tiered storage](operate/tiered-storage.md). Producers continue, and the
    alert says how long the cluster's disks last. `ottla cluster health` prints the store's error; look it up in
    the [table of causes](troubleshoot/tiered-storage.md#the-bucket-cannot-be-used-or-uploads-are-blocked).

UploadsBlocked:
  severity: warning
  text: tiered storage is blocked on broker {broker}{of_cluster}
  remedy: see docs/troubleshoot/tiered-storage.md
  alert:
    expr: ottla_tier_blocked_partitions > 0 unless ottla_tier_bucket_failing > 0
    for: 10m
    detail:
      ' for {{ $value }} partitions; {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q,
      cluster=%q})" $labels.namespace $labels.cluster | query }}the disks last {{ . | first | value |
      humanizeDuration }} {{- else }}how long the disks last is unknown{{ end }}'
  runbook: |
    The bucket passes its check, but the work on some partitions keeps failing, or a hanging transaction holds
    their records back. `ottla cluster health` names the partitions and the
    [cause](troubleshoot/tiered-storage.md#the-bucket-cannot-be-used-or-uploads-are-blocked).

BucketReadOnly:
  severity: warning
  text: "{cluster} only reads its bucket, and uploads nothing"
  remedy: >-
    nothing, in a drill; otherwise `ottla cluster take-over` shows what a takeover costs; see
    docs/troubleshoot/tiered-storage.md
  alert:
    expr: max by (namespace, cluster) (ottla_tier_read_only) > 0
    for: 15m
    detail: >-
      ; {{ with printf "min(ottla_tier_disk_full_seconds{namespace=%q, cluster=%q})" $labels.namespace
      $labels.cluster | query }}the disks last {{ . | first | value | humanizeDuration }} {{- else }}how
      long the disks last is unknown{{ end }}
  runbook: |
    The cluster does not own its folder in the bucket, so all new records stay on its disks. Silence the alert for
    a drill. Otherwise, see
    [The cluster only reads its bucket](troubleshoot/tiered-storage.md#the-cluster-only-reads-its-bucket).

DiskFillsWithoutUploads:
  severity: critical
  text: uploads{of_cluster} have stopped, and a disk may be full in {value}
  alert:
    # The forecast assumes that nothing is uploaded, so it can be short on a healthy cluster.
    expr: >-
      min by (namespace, cluster) (ottla_tier_disk_full_seconds) < 6 * 3600
      and on (namespace, cluster)
      (ottla_tier_bucket_failing > 0 or ottla_tier_blocked_partitions > 0 or ottla_tier_read_only > 0)
    for: 2m
    values:
      value: "{{ $value | humanizeDuration }}"
  runbook: |
    The cluster has one of the three problems above, and a disk will be full within six hours. Unless you can
    remove the cause in that time, expand the volumes or slow the producers down. A lower `local.retention.ms`
    does not help, because it deletes only records that the bucket confirms.

    The forecast assumes that nothing is uploaded, so it is too short if only some partitions are blocked. There
    is no forecast while no tiered log grows.

BucketDamaged:
  severity: critical
  text: broker {broker}{of_cluster} has found damage of {partitions} in the bucket
  remedy: >-
    let a follower that has the records lead, or put back what the bucket has lost; see
    docs/troubleshoot/tiered-storage.md
  alert:
    expr: ottla_tier_damaged_partitions > 0
    for: 1m
    values:
      partitions: "{{ $value }} partitions"
  runbook: |
    Records in the bucket cannot be read, and consumers stop at them. `ottla cluster health` names the objects.
    See [An object is missing or damaged](troubleshoot/tiered-storage.md#an-object-is-missing-or-damaged), and
    check that no lifecycle rule of the bucket removes more of them.

BucketUpkeepFails:
  severity: warning
  text: broker {broker}{of_cluster} cannot keep the bucket up to date
  remedy: see docs/troubleshoot/tiered-storage.md
  alert:
    expr: ottla_tier_upkeep_failing > 0 unless ottla_tier_bucket_failing > 0
    for: 15m
  runbook: |
    A broker cannot back up the metadata or the groups, or cannot remove the objects of a deleted topic. Clients
    are not affected, but a [restore](operate/restore.md) would use the last backup that succeeded.
    `ottla cluster health` prints the
    [cause](troubleshoot/tiered-storage.md#the-bucket-cannot-be-used-or-uploads-are-blocked).

HistoryUnreadable:
  severity: critical
  text: broker {broker}{of_cluster} cannot read old records from the bucket
  remedy: >-
    bring archived objects back, or correct the bucket's policy; see docs/troubleshoot/tiered-storage.md
  alert:
    expr: ottla_tier_history_unreadable > 0
    for: 5m
  runbook: |
    The bucket passes its check, but refuses to return some objects, so neither consumers nor a restore can read
    them. `ottla cluster health` names a partition and the store's error. See
    [Old records cannot be read](troubleshoot/tiered-storage.md#old-records-cannot-be-read).

BackupOverdue:
  severity: warning
  text: the backup{of_cluster} is {age} old
  remedy: see docs/operate/backup.md
  alert:
    expr: min by (namespace, cluster) (ottla_backup_age_seconds) > 1800
    for: 5m
    values:
      age: "{{ $value | humanizeDuration }}"
  runbook: |
    A [restore](operate/restore.md) would lose all that was written in this time, and compaction waits too.
    `ottla cluster health` names the partition or the transaction that
    [holds the backup back](operate/backup.md#if-the-backup-falls-behind).

NotBackedUp:
  severity: notice
  text: a restore would bring topics back without their records
  remedy: "`ottla config set brokers ottla.backup.enable=true`, or `=false` to accept that; see docs/operate/backup.md"

OtherBackupFound:
  severity: notice
  text: the bucket has the backup of another cluster, which this one does not continue
  remedy: >-
    nothing, if the clusters share the bucket; otherwise restore a new cluster; see docs/operate/restore.md

RestorePending:
  severity: warning
  text: the cluster waits to be restored from its bucket
  remedy: "`ottla cluster restore`"
