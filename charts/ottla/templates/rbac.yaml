{{- define "ottla.rules" -}}
- apiGroups: [ottla.dev]
  resources: [clusters, topics, users, groups, mirrors]
  verbs: [get, list, watch, patch, update]
- apiGroups: [ottla.dev]
  resources: [clusters/status, topics/status, users/status, groups/status, mirrors/status]
  verbs: [get, patch, update]
- apiGroups: [ottla.dev]
  resources: [clusters/finalizers, topics/finalizers, users/finalizers, groups/finalizers, mirrors/finalizers]
  verbs: [update]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services, configmaps, serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [pods, persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [list, create, patch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, update]
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [get, create, patch]
- apiGroups: [gateway.networking.k8s.io]
  resources: [tlsroutes]
  verbs: [get, create, patch]
- apiGroups: [route.openshift.io]
  resources: [routes]
  verbs: [get, create, patch]
- apiGroups: [route.openshift.io]
  resources: [routes/custom-host]
  verbs: [create, update]
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch, delete]
{{- if .Values.operator.strimzi }}
- apiGroups: [ottla.dev]
  resources: [topics, users]
  verbs: [create, delete]
{{- /* Admission may demand the right to delete an object from whoever changes its owners. */}}
- apiGroups: [""]
  resources: [secrets]
  verbs: [delete]
- apiGroups: [kafka.strimzi.io]
  resources: [kafkatopics, kafkausers]
  verbs: [list, watch, patch]
- apiGroups: [kafka.strimzi.io]
  resources: [kafkatopics/status, kafkausers/status]
  verbs: [patch]
{{- end }}
{{- end -}}

{{- define "ottla.leaseRules" -}}
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update, patch]
{{- /* The operator deletes a rollback Job that cannot run, and says so in an Event. */}}
- apiGroups: [batch]
  resources: [jobs]
  verbs: [list, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
{{- end -}}

{{- define "ottla.subject" -}}
- kind: ServiceAccount
  name: {{ include "ottla.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
{{- end -}}

{{- if .Values.rbac.create }}
{{- $name := include "ottla.operator" . }}
{{- /* Cluster-scoped names include the namespace, so that two releases cannot collide. */}}
{{- $global := printf "%s-%s" .Release.Namespace $name | trunc 63 | trimSuffix "-" }}
{{- if .Values.operator.clusterWide }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
rules: {{- include "ottla.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}}
subjects: {{- include "ottla.subject" . | nindent 2 }}
{{- else }}
{{- range splitList "," (include "ottla.namespaces" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
rules: {{- include "ottla.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: {{- include "ottla.subject" $ | nindent 2 }}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
rules: {{- include "ottla.leaseRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-lease}
subjects: {{- include "ottla.subject" . | nindent 2 }}
{{- if .Values.operator.strimzi }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}-strimzi
  labels: {{- include "ottla.labels" . | nindent 4 }}
rules:
  - apiGroups: [kafka.strimzi.io]
    resources: [kafkas]
    verbs: [list]
  {{- /* KafkaUsers that are deleted together with their definition keep their access. */}}
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [kafkausers.kafka.strimzi.io]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}-strimzi
  labels: {{- include "ottla.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}-strimzi}
subjects: {{- include "ottla.subject" . | nindent 2 }}
{{- end }}
{{- if .Values.operator.readNodes }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}-nodes
  labels: {{- include "ottla.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}-nodes
  labels: {{- include "ottla.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}-nodes}
subjects: {{- include "ottla.subject" . | nindent 2 }}
{{- end }}
{{- end }}
