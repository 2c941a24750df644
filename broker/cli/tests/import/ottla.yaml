---
apiVersion: ottla.dev/v1
kind: Cluster
metadata:
  name: shop-ottla
spec:
  authorization:
    allowEveryoneIfNoAclFound: true
    superUsers:
    - User:CN=audit
  config:
    auto.create.topics.enable: "false"
    log.retention.hours: "720"
    num.partitions: "6"
  listeners:
  - authentication:
      type: scram
    name: cleartext
    port: 9096
    tls: false
    type: Internal
  - authentication:
      caSecretName: shop-clients-ca-cert
      type: tls
    externalTrafficPolicy: Local
    name: mutual
    networkPolicyPeers:
    - podSelector: {}
    port: 9093
    tls: true
    type: NodePort
  - authentication:
      type: none
    loadBalancerSourceRanges:
    - 192.0.2.0/24
    name: public
    networkPolicyPeers:
    - namespaceSelector: {}
    - ipBlock:
        cidr: 0.0.0.0/0
    - ipBlock:
        cidr: "::/0"
    port: 9094
    tls: true
    type: LoadBalancer
  - authentication:
      type: none
    name: private
    networkPolicyPeers:
    - namespaceSelector: {}
    - ipBlock:
        cidr: 0.0.0.0/0
    - ipBlock:
        cidr: "::/0"
    port: 9095
    tls: true
    type: Internal
  - authentication:
      type: none
    name: routed
    networkPolicyPeers:
    - namespaceSelector: {}
    - ipBlock:
        cidr: 0.0.0.0/0
    - ipBlock:
        cidr: "::/0"
    port: 9098
    tls: true
    type: Route
  - authentication:
      type: none
    name: sharded
    networkPolicyPeers:
    - namespaceSelector: {}
    - ipBlock:
        cidr: 0.0.0.0/0
    - ipBlock:
        cidr: "::/0"
    port: 9099
    tls: true
    type: Internal
  podTemplate:
    containerSecurityContext:
      runAsGroup: 0
      runAsNonRoot: false
      runAsUser: 0
    securityContext:
      fsGroup: 1001
  pools:
  - firstId: 100
    name: east
    podTemplate:
      annotations:
        example.com/owner: shop
      tolerations:
      - key: kafka
        operator: Exists
    replicas: 2
    resources:
      requests:
        cpu: "0.5"
        memory: 4Gi
    roles:
    - broker
    storage:
      class: fast
      size: 200Gi
  - firstId: 200
    name: west
    podTemplate:
      annotations:
        example.com/owner: shop
      tolerations:
      - key: kafka
        operator: Exists
    replicas: 2
    storage:
      size: 50Gi
  - firstId: 300
    name: controllers
    podTemplate:
      annotations:
        example.com/owner: shop
      tolerations:
      - key: kafka
        operator: Exists
    replicas: 3
    roles:
    - controller
  rack:
    topologyKey: topology.kubernetes.io/zone
  replicas: 0
---
apiVersion: ottla.dev/v1
kind: Cluster
metadata:
  name: legacy-ottla
spec:
  authorization:
    allowEveryoneIfNoAclFound: false
  listeners:
  - authentication:
      type: none
    name: plain
    networkPolicyPeers:
    - namespaceSelector: {}
    - ipBlock:
        cidr: 0.0.0.0/0
    - ipBlock:
        cidr: "::/0"
    port: 9092
    tls: false
    type: Internal
  replicas: 1
  storage:
    ephemeral: true
---
apiVersion: ottla.dev/v1
kind: Topic
metadata:
  labels:
    audited: "yes"
  name: orders
spec:
  clusterRef:
    name: shop-ottla
  config:
    cleanup.policy: compact,delete
    max.compaction.lag.ms: "9223372036854775807"
    remote.storage.enable: "true"
    retention.ms: "604800000"
  deletionPolicy: Retain
  partitions: 6
  replicationFactor: 3
  topicName: Shop_Orders
---
apiVersion: ottla.dev/v1
kind: User
metadata:
  name: billing
spec:
  acls:
  - name: Shop_
    operations:
    - Read
    patternType: Prefixed
    resource: Topic
  - name: "*"
    operations:
    - Read
    resource: Group
  - host: "192.0.2.1"
    name: pay
    operations:
    - All
    resource: TransactionalId
    type: Deny
  - operations:
    - IdempotentWrite
    resource: Cluster
  authentication:
    passwordFrom:
      key: password
      name: kafka-billing
    type: scram-sha-512
  clusterRef:
    name: shop-ottla
  quotas:
    controllerMutationRate: 0.5
    producerByteRate: 1048576
  secretName: billing-ottla
  secretTemplate:
    labels:
      team: billing
---
apiVersion: ottla.dev/v1
kind: User
metadata:
  name: audit
spec:
  authentication:
    type: tls-external
  clusterRef:
    name: shop-ottla
  secretName: audit-ottla
---
apiVersion: ottla.dev/v1
kind: User
metadata:
  name: web
spec:
  authentication:
    passwordFrom:
      key: web
      name: logins
    type: scram-sha-512
  clusterRef:
    name: shop-ottla
  secretName: web-ottla
