# Users of the cluster in secure.yaml.
# The operator generates a password, and stores it with complete client settings in the Secret "shop".
apiVersion: ottla.dev/v1
kind: User
metadata:
  name: shop
spec:
  clusterRef:
    name: secure
  authentication:
    type: scram-sha-512
  acls:
    - resource: Topic
      name: orders
      operations: [Read, Write]
    - resource: Group
      name: shop-
      patternType: Prefixed
      operations: [Read]
  quotas:
    producerByteRate: 10485760
    consumerByteRate: 20971520
---
# A user with a client certificate, which the operator renews. Its principal is User:CN=reporting.
apiVersion: ottla.dev/v1
kind: User
metadata:
  name: reporting
spec:
  clusterRef:
    name: secure
  authentication:
    type: tls
  acls:
    - resource: Topic
      name: "*"
      operations: [Read]
    - resource: Topic
      name: payments
      operations: [All]
      type: Deny
    - resource: Group
      name: reporting
      operations: [Read]
