{{- /* The Cluster, Topics, Users, Groups and Mirrors of the values. Helm cannot create a custom resource in the release that installs its CRD, so they are kept
   in a ConfigMap and a Job applies them. They are not objects of the release, so leaving one out of the values does not delete it. */}}
{{- $name := printf "%s-resources" (include "ottla.fullname" .) }}
{{- $labels := dict "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service "app.kubernetes.io/part-of" "ottla" }}
{{- /* Argo CD prunes resources that have its tracking label but are not in the manifests. */}}
{{- $resourceLabels := omit $labels "app.kubernetes.io/instance" }}
{{- $configKeys := .Files.Get "files/config-keys.yaml" | fromYaml }}
{{- $data := dict }}
{{- if and .Values.cluster.secure (not (or .Values.cluster.enabled .Values.cluster.remove)) }}
{{- fail "cluster.secure applies only to the Cluster of the chart: set cluster.enabled=true" }}
{{- end }}
{{- if and (or (.Values.cluster.console).enabled (.Values.cluster.console).readOnly) (not (or .Values.cluster.enabled .Values.cluster.remove)) }}
{{- fail "cluster.console applies only to the Cluster of the chart: set cluster.enabled=true" }}
{{- end }}
{{- if or .Values.cluster.enabled .Values.cluster.remove }}
{{- $metadata := dict "name" (include "ottla.cluster" .) "labels" (merge (dict) .Values.cluster.labels $resourceLabels) "annotations" .Values.cluster.annotations }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $metadata.name) }}
{{- fail (printf "Cluster %q is invalid: the name must start with a letter and have at most 40 of a-z, 0-9 and '-'; set cluster.name" $metadata.name) }}
{{- end }}
{{- $resource := dict "apiVersion" "ottla.dev/v1" "kind" "Cluster" "metadata" $metadata "spec" (include "ottla.clusterSpec" . | fromJson) }}
{{- include "ottla.validate" (dict "resource" $resource "definition" (.Files.Get "files/crds/clusters.ottla.dev.yaml" | fromYaml) "configKeys" $configKeys) }}
{{- $_ := set $data (ternary "cluster.json" "remove-cluster.json" (empty .Values.cluster.remove)) (toPrettyJson $resource) }}
{{- end }}
{{- range $kind, $all := dict "Topic" .Values.topics "Group" .Values.groups "Mirror" .Values.mirrors "User" (include "ottla.users" . | fromJson) }}
{{- $definition := $.Files.Get (printf "files/crds/%ss.ottla.dev.yaml" (lower $kind)) | fromYaml }}
{{- range $resourceName, $values := $all }}
{{- $spec := merge (omit $values "remove") (dict "clusterRef" (dict "name" (include "ottla.cluster" $))) }}
{{- $resource := dict "apiVersion" "ottla.dev/v1" "kind" $kind "metadata" (dict "name" $resourceName "labels" $resourceLabels) "spec" $spec }}
{{- /* An administrator that was restricted must not regain its default ACLs through a forgotten value. */}}
{{- if and $spec.acls (not (hasKey (get ($.Values.users | default dict) $resourceName | default dict) "acls")) }}
{{- $_ := set $resource.metadata "annotations" (dict "ottla.dev/default-acls" "true") }}
{{- end }}
{{- /* The removal of a Mirror needs no source. */}}
{{- if not (and $values.remove (eq $kind "Mirror")) }}
{{- include "ottla.validate" (dict "resource" $resource "definition" $definition "configKeys" $configKeys) }}
{{- end }}
{{- /* The Job applies the keys in alphabetical order, so a Mirror precedes the Topics that it holds back. */}}
{{- $_ := set $data (printf "%s%s-%s.json" (ternary "" "remove-" (empty $values.remove)) (lower $kind) $resourceName) (toPrettyJson $resource) }}
{{- end }}
{{- end }}
{{- /* An upgrade that omits the values keeps what `helm uninstall` needs later, including an image that is known to work. */}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- if or $data $installed }}
{{- $image := include "ottla.image" . }}
{{- if not $data }}
{{- $image = dig "metadata" "annotations" "ottla.dev/image" $image $installed }}
{{- end }}
{{- /* A Job is immutable and runs once. Where manifests are applied without Helm's hooks, new values need a new name. */}}
{{- $job := printf "%s-%s" (include "ottla.fullname" . | trunc 44) (list .Values .Chart.Version $image | toJson | sha256sum | trunc 8) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations:
    ottla.dev/image: {{ $image | quote }}
    {{- /* Helm never removes a key that a failed upgrade has added, so the Job needs to know the current ones. */}}
    ottla.dev/keys: {{ keys $data | sortAlpha | join "," | quote }}
data: {{- toYaml $data | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
rules:
  - apiGroups: [ottla.dev]
    resources: [clusters, topics, users, groups, mirrors]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- if $data }}
{{- $hasHistory := include "ottla.hasHistory" . }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}-apply
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
    ottla.dev/release: {{ .Release.Name | quote }}
    ottla.dev/hook: apply
  annotations:
    helm.sh/hook: post-install,post-upgrade{{ if not $hasHistory }},post-rollback{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec: {{- include "ottla.resourcesJob" (dict "root" . "name" $name "labels" $labels "image" $image "verb" "apply" "waitSeconds" (int (.Values.jobs).waitSeconds)) | nindent 2 }}
{{- if $hasHistory }}
---
{{- /* This Job always succeeds, and stays for an hour because its log names what it did not roll back. */}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}-rollback
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
    ottla.dev/release: {{ .Release.Name | quote }}
    ottla.dev/hook: rollback
  annotations:
    helm.sh/hook: post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec: {{- include "ottla.resourcesJob" (dict "root" . "name" $name "labels" $labels "image" $image "verb" "apply" "isRollback" true) | nindent 2 }}
{{- end }}
{{- end }}
---
{{- /* This Job runs before the operator is deleted. It does nothing unless Helm itself created it. */}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}-removal
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec: {{- include "ottla.resourcesJob" (dict "root" . "name" $name "labels" $labels "image" $image "verb" "remove") | nindent 2 }}
{{- end }}
