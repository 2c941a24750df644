# Topics of the cluster "demo".
apiVersion: ottla.dev/v1
kind: Topic
metadata:
  name: orders
spec:
  clusterRef:
    name: demo
  partitions: 12
  replicationFactor: 3
  config:
    retention.ms: "604800000"
    min.insync.replicas: "2"
---
# A topic whose name is not a valid Kubernetes name, and which is deleted together with its resource.
apiVersion: ottla.dev/v1
kind: Topic
metadata:
  name: audit-log
spec:
  clusterRef:
    name: demo
  topicName: Audit_Log
  partitions: 3
  replicationFactor: 3
  deletionPolicy: Delete
  configPolicy: Exact
  config:
    cleanup.policy: compact
