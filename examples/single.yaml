# One broker with ephemeral storage, for tests and local development.
apiVersion: ottla.dev/v1
kind: Cluster
metadata:
  name: single
spec:
  replicas: 1
  storage:
    ephemeral: true
