{{- $host := include "ottla.consoleHost" . }}
{{- if and $host .Values.cluster.enabled (not .Values.cluster.remove) }}
{{- $ingress := .Values.cluster.console.ingress }}
{{- $name := printf "%s-console" (include "ottla.cluster" .) }}
{{- /* Searches stream their results, and a form may have 3 MiB. */}}
{{- $annotations := dict
  "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS"
  "nginx.ingress.kubernetes.io/proxy-buffering" "off"
  "nginx.ingress.kubernetes.io/proxy-body-size" "3m"
  "haproxy.org/server-ssl" "true" }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.chartLabels" . | nindent 4 }}
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
  annotations: {{- mergeOverwrite $annotations ($ingress.annotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote $host }}]
      {{- with $ingress.tlsSecretName }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ $name }}, port: {name: https-console}}
{{- end }}
