# The findings about requests and limits. generate.py describes the fields.

ProduceSlow:
  severity: warning
  text: one in a hundred produce requests to {cluster} takes over {value}
  alert:
    expr: >-
      histogram_quantile(0.99, sum by (namespace, cluster, le)
      (rate(ottla_request_duration_seconds_bucket{api="Produce", stage="total"}[5m]))) > 1
    for: 10m
    values:
      value: "{{ $value | humanizeDuration }}"
  runbook: |
    More than 1% of produce requests take over a second. The dashboard's latency by stage shows whether they wait
    for disks (`local`), other replicas (`remote`), or slow clients (`send`).

ProduceFails:
  severity: warning
  text: producers{of_cluster} are refused with {error}
  alert:
    # The excluded errors only send a producer to another leader, or make it wait for its previous transaction.
    # Transactional producers also get NOT_ENOUGH_REPLICAS while their coordinator moves.
    expr: >-
      sum by (namespace, cluster, error) (rate(ottla_request_errors_total{api="Produce",
      error!~"NOT_LEADER_OR_FOLLOWER|FENCED_LEADER_EPOCH|UNKNOWN_TOPIC_OR_PARTITION|UNKNOWN_TOPIC_ID|OUT_OF_ORDER_SEQUENCE_NUMBER|CONCURRENT_TRANSACTIONS"}[5m])) > 0
      unless on (namespace, cluster, error) (
        rate(ottla_request_errors_total{api="Produce", error=~"NOT_ENOUGH_REPLICAS.*"}[5m])
        and on (namespace, cluster) increase(ottla_leader_elections_total[5m]) > 0)
    for: 5m
    detail: >-
      {{- range printf "topk(3, sum by (topic)
      (rate(ottla_topic_failed_produce_requests_total{namespace=%q, cluster=%q}[5m])) > 0)"
      $labels.namespace $labels.cluster | query }}; topic {{ .Labels.topic }}{{ end }}
  runbook: |
    The brokers keep refusing produce requests. The label `error` is Kafka's error code. Search the logs for
    `refused Produce` to find the client, its address and the partition. For `NOT_ENOUGH_REPLICAS` or
    `REQUEST_TIMED_OUT`, run `ottla cluster health`.

    Errors that producers meet routinely and retry do not count: those of a leader change or an unknown topic,
    `OUT_OF_ORDER_SEQUENCE_NUMBER`, `CONCURRENT_TRANSACTIONS`, and `NOT_ENOUGH_REPLICAS` within five minutes of a
    leader election.

RequestMemoryExhausted:
  severity: warning
  text: broker {broker}{of_cluster} has no memory left for requests
  alert:
    expr: max_over_time(ottla_request_memory_available_bytes[5m]) <= 0
    for: 5m
  runbook: |
    Requests in flight have exhausted the request memory pool. Raise the memory limit.

LimitNear:
  severity: notice
  text: broker {broker}{of_cluster} {state} its limit for {limit}
  remedy: "{remedy}; see docs/reference/limits.md"
  alert:
    # Share groups have an earlier alert of their own.
    expr: ottla_limit_used_ratio{limit!="queues"} >= 0.8
    for: 5m
    values:
      state: uses {{ $value | humanizePercentage }} of
  runbook: |
    A broker uses 80% of one of its [limits](reference/limits.md), and refuses new applications at 100%.
    `ottla cluster health` names the remedy for that limit. Most limits draw on one reserve of memory, so several
    can be near at once. `ottla_memory_used_bytes` then shows which use holds the most.

MemoryRefusals:
  severity: warning
  text: broker {broker}{of_cluster} has run out of memory for {use}
  alert:
    expr: increase(ottla_memory_refusals_total[10m]) > 0
    for: 1m
  runbook: |
    A broker has refused, evicted or delayed something for lack of memory in the last ten minutes.
    [Uses of memory](reference/limits.md#uses-of-memory) lists what clients see. The broker's log has a line with
    `is reached` that names the remedy. Refused topics, settings, ACLs, users, connections and queues do not count
    here; `OttlaLimitNear` covers them.

FileDescriptorsLow:
  severity: warning
  text: broker {broker}{of_cluster} uses {value} of its file descriptors
  alert:
    expr: process_open_fds{cluster!="", broker!=""} / process_max_fds{cluster!="", broker!=""} > 0.8
    for: 5m
    values:
      value: "{{ $value | humanizePercentage }}"
  runbook: |
    Connections and segments use over 80% of the broker's file descriptors. Reduce connections, or
    raise the limit of the container runtime.

FileDescriptorsExhausted:
  severity: critical
  text: broker {broker} is out of file descriptors
  remedy: raise its limit (`ulimit -n`) and restart it; see docs/alerts.md#ottlafiledescriptorslow

RequestTooLarge:
  severity: notice
  text: broker {broker} cannot receive requests above {bytes} bytes
  remedy: >-
    lower max.message.bytes and the producers' max.request.size, or give the brokers more memory or a
    higher socket.request.max.bytes; see docs/reference/limits.md
