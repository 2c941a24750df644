apiVersion: kafka.strimzi.io/v1
kind: Kafka
metadata: {name: shop}
spec:
  kafka:
    version: 4.1.0
    tieredStorage: {type: custom, remoteStorageManager: {config: {storage.aws.secret.access.key: hunter2}}}
    listeners:
      - {name: plaintext, port: 9092, type: internal, tls: false, authentication: {type: scram-sha-512}}
      - name: mutual
        port: 9093
        type: nodeport
        tls: true
        authentication: {type: tls}
        networkPolicyPeers: [{podSelector: {}}]
        configuration: {externalTrafficPolicy: Local, bootstrap: {nodePort: 32100}, maxConnections: 5}
      - {name: public, port: 9094, type: loadbalancer, tls: true, configuration: {loadBalancerSourceRanges: [192.0.2.0/24]}}
      - {name: private, port: 9095, type: loadbalancer, tls: true, configuration: {bootstrap: {annotations: {internal: "true"}}}}
      - {name: routed, port: 9098, type: route, tls: true}
      - {name: sharded, port: 9099, type: route, tls: true, configuration: {bootstrap: {labels: {shard: inner}}}}
      - {name: token, port: 9097, type: internal, tls: true, authentication: {type: custom, sasl: true}}
    authorization: {type: simple, superUsers: [CN=audit]}
    rack: {topologyKey: topology.kubernetes.io/zone}
    config:
      allow.everyone.if.no.acl.found: true
      auto.create.topics.enable: false
      controller.quorum.fetch.timeout.ms: 3000
      log.retention.hours: 720
      num.partitions: 6
      ssl.key.password: hunter2
    template:
      kafkaContainer: {securityContext: {runAsGroup: 0, runAsUser: 0}}
      pod:
        metadata: {annotations: {example.com/owner: shop, prometheus.io/port: "9404"}}
        securityContext: {fsGroup: 1001}
        tolerations: [{key: kafka, operator: Exists}]
        affinity:
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {strimzi.io/cluster: shop}}}
  entityOperator: {topicOperator: {}, userOperator: {secretPrefix: kafka-}}
  cruiseControl: {}
---
apiVersion: v1
kind: List
items:
  - apiVersion: kafka.strimzi.io/v1
    kind: KafkaNodePool
    metadata: {name: controllers, labels: &shop {strimzi.io/cluster: shop}}
    spec: {replicas: 3, roles: [controller], storage: {type: ephemeral}}
  - apiVersion: kafka.strimzi.io/v1
    kind: KafkaNodePool
    metadata: {name: east, labels: *shop}
    spec:
      replicas: 2
      roles: [broker]
      resources: {requests: {cpu: 0.5, memory: 4Gi}}
      storage:
        type: jbod
        volumes:
          - {id: 0, type: ephemeral}
          - {id: 1, type: persistent-claim, size: 200Gi, class: fast, deleteClaim: true}
  - apiVersion: kafka.strimzi.io/v1
    kind: KafkaNodePool
    metadata: {name: west, labels: *shop}
    spec: {replicas: 2, roles: [broker, controller], storage: {type: persistent-claim, size: 50Gi}}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: legacy}
spec:
  kafka:
    replicas: 1
    storage: {type: ephemeral}
    listeners: [{name: plain, port: 9092, type: internal, tls: false}]
    authorization: {type: opa, url: "http://opa.example"}
    config: {allow.everyone.if.no.acl.found: true}
  zookeeper: {replicas: 1}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata:
  name: orders
  uid: "1"
  labels: {strimzi.io/cluster: shop, audited: "yes", app.kubernetes.io/instance: kafka}
spec:
  topicName: Shop_Orders
  replicas: 3
  config:
    cleanup.policy: [compact, delete]
    max.compaction.lag.ms: 9223372036854775807
    message.format.version: "2.8"
    remote.storage.enable: true
    retention.ms: 6.048e+08
    segment.bytes: many
status: {topicName: Shop_Orders}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata: {name: offsets, labels: {strimzi.io/cluster: shop}}
spec: {topicName: __consumer_offsets}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: billing, labels: {strimzi.io/cluster: shop}}
spec:
  authentication: {type: scram-sha-512}
  authorization:
    type: simple
    acls:
      - {resource: {type: topic, name: Shop_, patternType: prefix}, operation: Read, host: "*"}
      - {resource: {type: group, name: "*"}, operations: [Read, Write]}
      - {resource: {type: transactionalId, name: pay}, operations: [All], type: deny, host: 192.0.2.1}
      - {resource: {type: cluster}, operations: [IdempotentWrite]}
  quotas: {producerByteRate: 1048576, consumerByteRate: 0, controllerMutationRate: 0.5}
  template: {secret: {metadata: {labels: {team: billing}}}}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: audit, labels: {strimzi.io/cluster: shop}}
spec: {authentication: {type: tls, validityDays: 30}}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: web, labels: {strimzi.io/cluster: shop}}
spec: {authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: logins, key: web}}}}}
---
apiVersion: v1
kind: Secret
metadata: {name: logins}
stringData: {web: hunter2}
