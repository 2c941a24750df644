# The findings about mirrors. generate.py describes the fields.

MirrorFailed:
  severity: critical
  text: mirror {mirror}{of_cluster} has failed partitions
  remedy: "{remedy}"
  alert:
    expr: sum by (namespace, cluster, mirror) (ottla_mirror_partitions{state="FAILED"}) > 0
    for: 1m
    detail: ": {{ $value }}"
  runbook: |
    A mirror has stopped copying some partitions, because they would differ from the source. Their records stay
    readable. `ottla mirror describe NAME` prints each [cause](reference/mirrors.md#failures) and the commands
    that resolve it.

MirrorLateRecords:
  severity: critical
  text: mirror {mirror}{of_cluster} has left {value} offsets of {topic} at its source
  alert:
    expr: max by (namespace, cluster, mirror, topic) (ottla_mirror_late_records) > 0
    for: 1m
  runbook: |
    The source has records beyond the point at which the topic became writable here. After a
    [promotion](concepts/glossary.md), a producer still writes to the source: move that producer to this cluster.
    After a failover, these are the records that the failover lost.

    `ottla mirror describe NAME` shows their offsets. Read the records at the source, and produce them here if you
    need them. The alert ends when the mirror is deleted.

MirrorSourceDown:
  severity: warning
  text: mirror {mirror}{of_cluster} cannot read its source
  remedy: check the source; if it is lost, fail over as docs/operate/standby.md describes
  alert:
    # A mirror that is paused or promoted does not need its source.
    expr: >-
      max by (namespace, cluster, mirror) (ottla_mirror_source_up) == 0
      and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
    for: 5m
  runbook: |
    A mirror cannot reach its source cluster. `ottla mirror describe NAME` shows the error. Check the source, the
    credentials and the [network](kubernetes/mirrors.md#credentials-and-network). Copying resumes by itself. If
    the source is lost, [fail over](operate/standby.md).

MirrorLag:
  severity: warning
  text: mirror {mirror}{of_cluster} is {value} behind
  alert:
    expr: >-
      max by (namespace, cluster, mirror) (ottla_mirror_lag_seconds) > 300
      and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
      unless on (namespace, cluster, mirror) ottla_mirror_source_up == 0
    for: 15m
    values:
      value: "{{ $value | humanizeDuration }}"
  runbook: |
    A mirror is more than five minutes behind its source, and a failover would lose those records. That is
    expected during the first copy, for which `ottla mirror describe NAME --watch` estimates the remaining time.
    Otherwise look for paused topics, `mirror.replication.throttled.rate`, a quota at the source, and slow
    followers in this cluster.

MirrorOffsetsStale:
  severity: warning
  text: mirror {mirror}{of_cluster} does not copy committed offsets
  alert:
    expr: >-
      max by (namespace, cluster, mirror) (ottla_mirror_offsets_age_seconds) > 120
      and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
      unless on (namespace, cluster, mirror) ottla_mirror_source_up == 0
    for: 10m
  runbook: |
    A mirror is not copying committed offsets, so consumers would repeat records after a failover. The mirror
    needs Describe on the groups at the source, and a route to their coordinators. `ottla mirror describe NAME`
    shows the error among its warnings.

MirrorSkipsRecords:
  severity: warning
  text: mirror {mirror}{of_cluster} has missed records that its source deleted
  alert:
    expr: sum by (namespace, cluster, mirror) (increase(ottla_mirror_skipped_offsets_total[15m])) > 0
    for: 1m
  runbook: |
    The source deleted records before they were copied; the broker's log has their offsets. Raise the retention at
    the source, or [reduce the lag](#ottlamirrorlag).

MirrorPromotionStuck:
  severity: warning
  text: mirror {mirror}{of_cluster} does not finish promoting {value} partitions
  alert:
    expr: sum by (namespace, cluster, mirror) (ottla_mirror_partitions{state=~"DRAINING|STOPPING"}) > 0
    for: 5m
  runbook: |
    A promotion has not made its topics writable within five minutes, so producers that have already moved to this
    cluster cannot write. `ottla mirror describe NAME` shows what the promotion waits for, usually a producer or
    an open transaction at the source. Stop that producer,
    [make the source refuse writes](migrate/live-migration.md#5-move-the-producers), or
    [cancel](reference/mirrors.md#commands) the promotion. A partition in `STOPPING` waits for its replicas in
    this cluster.

MirrorIncomplete:
  severity: warning
  text: mirror {mirror}{of_cluster} cannot copy some topics, settings, offsets or ACLs
  alert:
    expr: >-
      max by (namespace, cluster, mirror) (ottla_mirror_warnings) > 0
      and on (namespace, cluster, mirror) ottla_mirror_partitions{state=~"MIRRORING|DRAINING|LOG_ALIGNMENT"} > 0
    for: 30m
  runbook: |
    A mirror cannot copy some topics, settings, offsets or ACLs. `ottla mirror describe NAME` lists the warnings.
    Grant the missing permission at the source, or [exclude](reference/mirrors.md#settings) what you do not need.
    If a warning names groups that have members at the source, restart those members with this cluster's address.

MirrorsUnchecked:
  severity: notice
  text: the mirrors cannot be checked
  remedy: "`ottla mirror list`"

MirrorLeftConsumers:
  severity: warning
  text: mirror {mirror} has left consumers at its source
  remedy: restart their members with this cluster's address

MirrorSplitsGroups:
  severity: warning
  text: mirror {mirror} has groups with members in both clusters
  remedy: >-
    stop their members in one of the clusters; if both are meant to run, add the groups to the mirror's
    groups.exclude

MirrorKeepsDeletedTopics:
  severity: notice
  text: mirror {mirror} keeps topics that its source has deleted
  remedy: delete them here, or make them writable with `ottla mirror stop`

HandoverUnfinished:
  severity: notice
  text: mirror {mirror} has an unfinished handover
  remedy: "{remedy}"
