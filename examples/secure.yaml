# TLS and ACLs: SCRAM for clients inside Kubernetes, and client certificates on a node port for those outside.
apiVersion: ottla.dev/v1
kind: Cluster
metadata:
  name: secure
spec:
  listeners:
    - name: tls
      port: 9093
      authentication: {type: scram}
    - name: outside
      port: 9094
      type: NodePort
      authentication: {type: tls}
  authorization: {}
