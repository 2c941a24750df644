# Three brokers without the operator: a minimal version of its objects. Restarts, drains and evictions are
# equally safe, because the brokers grant the restart permits. Scaling, settings and topics are manual.
#
#   kubectl apply -f examples/without-operator.yaml
#
# Clients connect to plain-bootstrap:9092.
apiVersion: v1
kind: Service
metadata:
  name: plain-brokers
  labels: &labels {app.kubernetes.io/name: ottla, app.kubernetes.io/component: broker, ottla.dev/cluster: plain}
spec:
  clusterIP: None
  # Brokers must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports: [{name: kafka, port: 9092}]
---
apiVersion: v1
kind: Service
metadata:
  name: plain-bootstrap
  labels: &labels {app.kubernetes.io/name: ottla, app.kubernetes.io/component: broker, ottla.dev/cluster: plain}
spec:
  selector: *labels
  ports: [{name: kafka, port: 9092}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: plain
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ottla, app.kubernetes.io/component: broker, ottla.dev/cluster: plain}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: plain
spec:
  replicas: 3
  serviceName: plain-brokers
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: &labels {app.kubernetes.io/name: ottla, app.kubernetes.io/component: broker, ottla.dev/cluster: plain}
  template:
    metadata:
      labels: *labels
    spec:
      # This bounds the wait for a restart permit and the shutdown together.
      terminationGracePeriodSeconds: 120
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: broker
          image: ottla:0.5.0
          imagePullPolicy: IfNotPresent
          args: [broker]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # The broker id is the pod ordinal. A broker refuses a volume that has another id.
            - name: OTTLA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # Kubernetes 1.35 and later sets the zone label on pods. On older versions the rack is empty.
            - name: OTTLA_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: OTTLA_LISTENERS, value: "PLAINTEXT://:9092"}
            - {name: OTTLA_ADVERTISED_LISTENERS, value: "PLAINTEXT://$(POD_NAME).plain-brokers:9092"}
            - {name: OTTLA_HTTP_LISTENER, value: ":9644"}
            - {name: OTTLA_LOG_DIRS, value: /var/lib/ottla/data}
            - {name: OTTLA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, value: "plain-0.plain-brokers:9092,plain-1.plain-brokers:9092,plain-2.plain-brokers:9092"}
            - {name: OTTLA_FOUNDING_BROKERS, value: "3"}
            - {name: OTTLA_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: OTTLA_MIN_INSYNC_REPLICAS, value: "2"}
            # This is below the grace period, so that a broker logs a refused permit before it is killed.
            - {name: OTTLA_SHUTDOWN_PERMIT_TIMEOUT_MS, value: "90000"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 9644}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 1
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /var/lib/ottla}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
