# Default values of the Ottla chart. values.schema.json rejects unknown keys.

# Replaces the chart's name in the names of its objects.
nameOverride: ""
# Replaces the whole prefix of the names of the chart's objects.
fullnameOverride: ""

image:
  # Image of the operator, and of the brokers of new Clusters that do not set spec.image.
  repository: ottla
  # Defaults to the chart's appVersion.
  tag: ""
  # Pull policy of the chart's own pods.
  pullPolicy: IfNotPresent
  # Secrets for the chart's pods, and for brokers that run an image of this repository: [{name: regcred}]
  # They must exist in the release's namespace and in that of each such Cluster.
  pullSecrets: []

operator:
  # With more than one replica, a Lease elects the leader and the others stand by.
  replicas: 1
  # Namespaces to watch. Defaults to the release's namespace.
  watchNamespaces: []
  # Watch all namespaces instead. This creates a ClusterRole.
  clusterWide: false
  # Let the operator read nodes and PersistentVolumes. A Cluster needs this for storage.lostNodeTimeoutSeconds, and for
  # rack before Kubernetes 1.35.
  readNodes: false
  # Let the operator serve Strimzi's KafkaTopics and KafkaUsers for Clusters with spec.strimzi. This creates a ClusterRole
  # that lists Kafka resources and reads the definition of KafkaUsers.
  strimzi: false
  # Format of the operator's log.
  logFormat: json
  # Log level, or directives such as info,kube=debug.
  logLevel: info
  resources:
    # Resources that the operator container requests.
    requests: {cpu: 20m, memory: 32Mi}
    # Resource limits of the operator container.
    limits: {memory: 128Mi}
  # Additional environment variables of the operator container.
  env: []
  # For the operator, the Jobs and the test. Brokers get theirs from the Cluster's spec.podTemplate.
  podAnnotations: {}
  # Labels of the same pods.
  podLabels: {}
  # Merged into the security context of the chart's pods. They run as the image's user, 65532, or as the one OpenShift assigns.
  podSecurityContext: {}
  # Node selector of the operator's pods.
  nodeSelector: {}
  # Tolerations of the operator's pods. Without any, the pods leave a failed node after 10 s.
  tolerations: []
  # Affinity of the operator's pods.
  affinity: {}
  # Priority class of the operator's pods.
  priorityClassName: ""

jobs:
  # Seconds for which an install or upgrade waits until the Cluster and the other resources of the values are ready.
  # With 0, it does not wait. Helm's --timeout must be longer.
  waitSeconds: 0
  # Merged over those of the operator for the pods of the Jobs and the test, for example to opt out of a sidecar.
  podAnnotations: {}
  # Merged over operator.podLabels in the same way.
  podLabels: {}

rollbackGuard:
  # Refuse an unsafe `helm rollback` through an admission webhook; see docs/kubernetes/upgrade.md. With auto, it is
  # installed if Helm installs other cluster-scoped objects too: crds.install, operator.clusterWide or operator.readNodes.
  enabled: auto
  # Fail refuses every rollback while the operator is unreachable, and Ignore admits it. By default, it is Fail
  # from the second upgrade of a release that started without the guard.
  failurePolicy: ""

serviceAccount:
  # Set to false to use an existing ServiceAccount.
  create: true
  # Defaults to a name derived from the release name.
  name: ""
  # Annotations of the operator's ServiceAccount.
  annotations: {}

rbac:
  # Set to false to manage the operator's roles and bindings yourself.
  create: true
  # Add Ottla's resources to the ClusterRoles view, edit and admin. Defaults to true if the release installs the CRDs
  # or sets operator.clusterWide, which need cluster-wide rights too.
  aggregate: null

crds:
  # Install and upgrade the CRDs with the chart.
  install: true
  # Keep the CRDs on uninstall. Deleting them would delete every Cluster and Topic in all namespaces.
  keep: true

cluster:
  # Create and update a Cluster from these values. Turning this off leaves an existing Cluster running.
  enabled: false
  # Require TLS and SCRAM on port 9093, enable ACLs, and create the User NAME-admin. spec.listeners replaces that
  # listener. To secure a cluster that already has clients, follow docs/kubernetes/listeners.md.
  secure: false
  # Delete the Cluster named below. Its storage.retention decides whether the volumes are kept.
  remove: false
  # Defaults to the release name.
  name: ""
  # Labels of the Cluster.
  labels: {}
  # Annotations of the Cluster.
  annotations: {}
  console:
    # Serve the web console at the Service NAME-console, with HTTPS and a login; see docs/kubernetes/console.md.
    # `kubectl port-forward` reaches it without this.
    enabled: false
    # Refuse every change in the console, with or without its Service.
    readOnly: false
    ingress:
      # Create an Ingress while the console has its Service.
      enabled: false
      # DNS name of the Ingress, which is required.
      host: ""
      # Class of the Ingress. Defaults to that of the Kubernetes cluster.
      className: ""
      # Merged over the annotations with which ingress-nginx and HAProxy connect to the brokers with HTTPS.
      annotations: {}
      # Secret with the certificate for the host. Defaults to the certificate of the ingress controller.
      tlsSecretName: ""
  # The Cluster's spec; see `kubectl explain ottlacluster.spec`.
  spec: {}

# Topics of that cluster, by name; as in `kubectl explain ottlatopic.spec` without clusterRef.
#   orders: {partitions: 12, replicationFactor: 3, config: {retention.ms: "604800000"}}
# A Topic that is left out stays as it is. To delete one:
#   orders: {remove: true}
topics: {}

# Users of that cluster, by name; as in `kubectl explain ottlauser.spec` without clusterRef. Each gets a Secret.
#   shop: {authentication: {type: scram-sha-512}, acls: [{resource: Topic, name: orders, operations: [Read, Write]}]}
# A User that is left out keeps its access. To delete one:
#   shop: {remove: true}
users: {}

# Settings of groups of that cluster, by name; as in `kubectl explain ottlagroup.spec` without clusterRef.
#   workers: {config: {share.auto.offset.reset: earliest}}
# A Group that is left out keeps its settings. To delete one:
#   workers: {remove: true}
groups: {}

# Mirrors into that cluster, by name; as in `kubectl explain ottlamirror.spec` without clusterRef.
#   old: {source: {bootstrapServers: ["old-kafka-bootstrap:9092"]}}
# A Mirror that is left out keeps copying. To delete one:
#   old: {remove: true}
mirrors: {}

monitoring:
  # The monitors and rules require the Prometheus Operator (monitoring.coreos.com).
  podMonitor:
    # Scrape the brokers in all watched namespaces. A Prometheus in another namespace than a Cluster's must be in its
    # spec.networkPolicy.metricsPeers.
    enabled: false
    # Labels by which Prometheus selects the PodMonitor.
    labels: {}
    # Time between two scrapes.
    interval: 30s
  serviceMonitor:
    # Scrape the operator's own metrics.
    enabled: false
    # Labels by which Prometheus selects the ServiceMonitor.
    labels: {}
    # Time between two scrapes.
    interval: 30s
  rules:
    # Create a PrometheusRule with the alerts.
    enabled: false
    # Labels by which Prometheus selects the PrometheusRule.
    labels: {}
    # Names of alerts to omit from the PrometheusRule.
    disabled: []
    # URL of a folder that contains the manual's `docs`. If set, each alert has a `runbook_url` below it.
    runbookBaseUrl: ""
  dashboards:
    # Create ConfigMaps for Grafana's dashboard sidecar.
    enabled: false
    # Labels by which the sidecar selects the ConfigMaps.
    labels: {grafana_dashboard: "1"}
    # Annotations of the ConfigMaps.
    annotations: {}

networkPolicy:
  # Allow ingress to the operator only on the ports of its metrics and of the rollback guard.
  enabled: false

tests:
  # Records that `helm test` sends to the release's cluster and reads back.
  records: 500
