# Values of the chart. Each is described where it stands; values.schema.json refuses what is none.

nameOverride: ""
fullnameOverride: ""

image:
  # The same image is the operator and, unless a Cluster names another, the brokers.
  repository: ottla
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets in the release's namespace: [{name: regcred}]
  pullSecrets: []

operator:
  # More than one: the others stand by; a Lease says who works.
  replicas: 1
  # Namespaces to look after. Empty: the release's own.
  watchNamespaces: []
  # Look after all namespaces instead, with a ClusterRole.
  clusterWide: false
  # Let the operator read nodes and PersistentVolumes. A Cluster needs this for storage.lostNodeTimeoutSeconds, and for
  # rack before Kubernetes 1.35.
  readNodes: false
  logFormat: json
  logLevel: info
  resources:
    requests: {cpu: 20m, memory: 32Mi}
    limits: {memory: 128Mi}
  # Further environment variables, as in a container.
  env: []
  podAnnotations: {}
  podLabels: {}
  # Merged into the security context of the chart's pods. They run as the image's user, 65532, or as the one OpenShift assigns.
  podSecurityContext: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

serviceAccount:
  create: true
  # Empty: made from the release's name.
  name: ""
  annotations: {}

rbac:
  # false: somebody else gives the rights.
  create: true

crds:
  # Install and upgrade the resource definitions with the chart.
  install: true
  # Keep them, and with them every Cluster and Topic, when the chart is uninstalled.
  keep: true

cluster:
  # Create and update a Cluster from these values. Turning this off leaves an existing Cluster running.
  enabled: false
  # Delete the Cluster named below. Its storage.retention decides whether the volumes are kept.
  remove: false
  # Empty: the release's name.
  name: ""
  labels: {}
  annotations: {}
  # As in `kubectl explain ottlacluster.spec`.
  spec: {}

# Topics of that cluster, by name; as in `kubectl explain ottlatopic.spec` without clusterRef.
#   orders: {partitions: 12, replicationFactor: 3, config: {retention.ms: "604800000"}}
# A Topic that is left out stays as it is. To delete one:
#   orders: {remove: true}
topics: {}

monitoring:
  # For the Prometheus operator (monitoring.coreos.com).
  podMonitor:
    # Brokers of all clusters that the operator looks after.
    enabled: false
    labels: {}
    interval: 30s
  serviceMonitor:
    # The operator itself.
    enabled: false
    labels: {}
    interval: 30s
  rules:
    enabled: false
    labels: {}
    # Alerts left out, by name.
    disabled: []
  dashboards:
    # ConfigMaps that Grafana's sidecar finds.
    enabled: false
    labels: {grafana_dashboard: "1"}
    annotations: {}

networkPolicy:
  # Let nobody but metrics scrapers connect to the operator.
  enabled: false

tests:
  # Records that `helm test` sends to the release's cluster and reads back.
  records: 500
