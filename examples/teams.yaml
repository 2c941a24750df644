# A Cluster in the namespace "kafka" that admits the namespace "shop". The operator must watch both.
apiVersion: ottla.dev/v1
kind: Cluster
metadata: {name: shared, namespace: kafka}
spec:
  listeners:
    - {name: tls, port: 9093, authentication: {type: scram}}
  authorization: {}
  teams:
    - namespace: shop
      topicPrefixes: [shop.]
      groupPrefixes: [shop.]
      transactionalIdPrefixes: [shop.]
      userPrefixes: [shop-]
      maxPartitions: 200
      maxQuotas: {producerByteRate: 10485760}
---
apiVersion: ottla.dev/v1
kind: Topic
metadata: {name: shop.orders, namespace: shop}
spec:
  clusterRef: {name: shared, namespace: kafka}
  partitions: 12
---
# The Secret "shop-checkout" appears in the namespace "shop".
apiVersion: ottla.dev/v1
kind: User
metadata: {name: shop-checkout, namespace: shop}
spec:
  clusterRef: {name: shared, namespace: kafka}
  authentication: {type: scram-sha-512}
  acls:
    - {resource: Topic, name: shop.orders, operations: [Read, Write]}
    - {resource: Group, name: shop., patternType: Prefixed, operations: [Read]}
