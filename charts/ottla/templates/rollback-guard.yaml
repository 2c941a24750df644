{{- /* The operator reviews the Secret with which Helm starts a rollback of this release. See docs/kubernetes/upgrade.md. */}}
{{- if include "ottla.hasGuard" . }}
{{- $name := include "ottla.guard" . }}
{{- $allPods := printf "%s-guard" (include "ottla.fullname" .) }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $host := printf "%s.%s.svc" (include "ottla.operator" .) .Release.Namespace }}
{{- /* Only this webhook trusts the certificate, so it lasts as long as the release. */}}
{{- $pair := genSelfSignedCertWithKey "rollback-guard" nil (list $host (printf "%s.%s.svc" $allPods .Release.Namespace)) 36500 (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) "token" (randAlphaNum 40 | lower | b64enc) "first-revision" (toString .Release.Revision | b64enc) }}
{{- end }}
{{- /* Revisions from before the guard have no other protection. The upgrade that adds it must be undoable even if its operator never starts. */}}
{{- $first := get $data "first-revision" | b64dec | int }}
{{- $policy := ternary "Fail" "Ignore" (and (gt $first 1) (gt .Release.Revision $first)) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $allPods }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: https-guard, port: 443, targetPort: https-guard}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
webhooks:
  {{- /* The second webhook reaches an operator that runs but is not ready. Alone, it could pick a pod that never started. */}}
  {{- $ready := dict "name" "rollback" "service" (include "ottla.operator" .) "policy" ((.Values.rollbackGuard).failurePolicy | default $policy) }}
  {{- range list $ready (dict "name" "unready.rollback" "service" $allPods "policy" "Ignore") }}
  - name: {{ .name }}.ottla.dev
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 30
    failurePolicy: {{ .policy }}
    clientConfig:
      caBundle: {{ get $data "tls.crt" }}
      service:
        name: {{ .service }}
        namespace: {{ $.Release.Namespace }}
        path: /{{ b64dec $data.token }}
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}}
    objectSelector:
      matchLabels: {owner: helm, name: {{ quote $.Release.Name }}, status: pending-rollback}
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [secrets], operations: [CREATE]}
  {{- end }}
{{- end }}
