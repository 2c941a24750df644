{{- $aggregate := and .Values.rbac.create (or .Values.crds.install .Values.operator.clusterWide) }}
{{- if kindIs "bool" .Values.rbac.aggregate }}{{ $aggregate = .Values.rbac.aggregate }}{{ end }}
{{- if $aggregate }}
{{- $name := printf "%s-%s" .Release.Namespace (include "ottla.operator" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  labels: {{- include "ottla.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [ottla.dev]
    resources: [clusters, topics, users, groups, mirrors, clusters/scale, clusters/status, topics/status, users/status, groups/status, mirrors/status]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit
  labels: {{- include "ottla.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [ottla.dev]
    resources: [clusters, topics, users, groups, mirrors, clusters/scale]
    verbs: [create, update, patch, delete, deletecollection]
{{- end }}
