{{- with .Values.monitoring.podMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "ottla.fullname" $ }}-brokers
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: ottla
      app.kubernetes.io/component: broker
  namespaceSelector:
    {{- if $.Values.operator.clusterWide }}
    any: true
    {{- else }}
    matchNames: {{- splitList "," (include "ottla.namespaces" $) | toYaml | nindent 6 }}
    {{- end }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .interval }}
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_ottla_dev_cluster]
          targetLabel: cluster
        - sourceLabels: [__meta_kubernetes_pod_label_apps_kubernetes_io_pod_index]
          targetLabel: broker
{{- end }}
{{- end }}
{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "ottla.operator" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "ottla.selector" $ | nindent 6 }}
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .interval }}
      # Keep the namespace label of the Cluster that a series describes.
      honorLabels: true
{{- end }}
{{- end }}
