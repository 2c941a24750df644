{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ottla.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http, protocol: TCP}]
    {{- if include "ottla.hasGuard" . }}
    - ports: [{port: https-guard, protocol: TCP}]
    {{- end }}
{{- end }}
