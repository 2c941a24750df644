# Five rack-aware brokers across three zones, with volumes that are retained when the Cluster is deleted.
# Before Kubernetes 1.35, racks need the chart value operator.readNodes=true: see docs/kubernetes/zones.md.
apiVersion: ottla.dev/v1
kind: Cluster
metadata:
  name: prod
spec:
  replicas: 5
  storage:
    size: 500Gi
    # To select a StorageClass:
    # class: fast-ssd
    retention:
      whenDeleted: Retain
      whenScaled: Retain
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 2Gi
  rack:
    topologyKey: topology.kubernetes.io/zone
  config:
    auto.create.topics.enable: "false"
    log.retention.hours: "168"
    min.insync.replicas: "2"
  networkPolicy:
    # The namespace of Prometheus.
    metricsPeers:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: monitoring
  rollout:
    singleReplica: MoveAway
    maxMoves: 10
    # Refuses a scale-down that would empty a zone.
    keepZoneTolerance: true
  podTemplate:
    # To protect the brokers from preemption:
    # priorityClassName: data
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels:
            ottla.dev/cluster: prod
