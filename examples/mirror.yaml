# Copies a Strimzi cluster `old` in the same namespace into the Cluster `demo`, as the KafkaUser `old-reader`.
apiVersion: ottla.dev/v1
kind: Mirror
metadata:
  name: old
spec:
  clusterRef: {name: demo}
  source:
    bootstrapServers: ["old-kafka-bootstrap:9093"]
    secretName: old-reader
    caSecretName: old-cluster-ca-cert
  topics:
    exclude: ["tmp-.*"]
