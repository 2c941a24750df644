{{- if .Values.monitoring.rules.enabled }}
{{- $disabled := .Values.monitoring.rules.disabled }}
{{- $runbooks := .Values.monitoring.rules.runbookBaseUrl | default "" | trimSuffix "/" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ottla.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
    {{- with .Values.monitoring.rules.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- range (.Files.Get "files/rules.yaml" | fromYaml).groups }}
    - name: {{ .name }}
      rules:
        {{- range .rules }}
        {{- if not (and .alert (has .alert $disabled)) }}
        {{- if and .alert $runbooks }}
        {{- $_ := set .annotations "runbook_url" (printf "%s/%s" $runbooks .annotations.runbook) }}
        {{- end }}
        - {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- end }}
    {{- end }}
{{- end }}
