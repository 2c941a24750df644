{{- define "ottla.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- /* The release name, followed by the chart name unless it already contains it. */ -}}
{{- define "ottla.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else if contains (include "ottla.name" .) .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "ottla.name" .) | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "ottla.operator" -}}{{ include "ottla.fullname" . }}-operator{{- end -}}

{{- define "ottla.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "ottla.operator" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "ottla.image" -}}{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}{{- end -}}

{{- define "ottla.cluster" -}}{{ default .Release.Name .Values.cluster.name }}{{- end -}}

{{- /* The Cluster's spec as JSON, with the additions of cluster.secure and cluster.console. */ -}}
{{- define "ottla.clusterSpec" -}}
{{- $spec := deepCopy (.Values.cluster.spec | default dict) -}}
{{- if .Values.cluster.secure -}}
{{- $listener := dict "name" "tls" "port" 9093 "authentication" (dict "type" "scram") -}}
{{- $_ := set $spec "listeners" ($spec.listeners | default (list $listener)) -}}
{{- $_ := set $spec "authorization" ($spec.authorization | default dict) -}}
{{- end -}}
{{- $console := .Values.cluster.console | default dict -}}
{{- if or $console.enabled (kindIs "map" $spec.console) -}}
{{- $_ := set $spec "console" ($spec.console | default dict) -}}
{{- if $console.readOnly -}}
{{- $_ := set $spec.console "readOnly" true -}}
{{- end -}}
{{- with include "ottla.consoleHost" . -}}
{{- $_ := set $spec.console "hosts" (append ($spec.console.hosts | default list) . | uniq) -}}
{{- end -}}
{{- else if $console.readOnly -}}
{{- $_ := set $spec "config" (set ($spec.config | default dict) "ottla.console.read.only" "true") -}}
{{- end -}}
{{- toJson $spec -}}
{{- end -}}

{{- /* The host of the console's Ingress, or empty without one. */ -}}
{{- define "ottla.consoleHost" -}}
{{- $console := .Values.cluster.console | default dict -}}
{{- if and ($console.ingress).enabled (or $console.enabled (kindIs "map" (.Values.cluster.spec).console)) -}}
{{- required "the console's Ingress needs cluster.console.ingress.host" $console.ingress.host -}}
{{- end -}}
{{- end -}}

{{- /* The Users of the values, as JSON. A secure cluster also has an administrator, whose fields the values can replace. */ -}}
{{- define "ottla.users" -}}
{{- $users := deepCopy (.Values.users | default dict) -}}
{{- if .Values.cluster.secure -}}
{{- $acls := list (dict "resource" "Cluster" "operations" (list "All")) -}}
{{- range list "Topic" "Group" "TransactionalId" -}}
{{- $acls = append $acls (dict "resource" . "name" "*" "operations" (list "All")) -}}
{{- end -}}
{{- $admin := dict "authentication" (dict "type" "scram-sha-512") "acls" $acls "remove" .Values.cluster.remove -}}
{{- $name := printf "%s-admin" (include "ottla.cluster" .) -}}
{{- $_ := set $users $name (mergeOverwrite $admin (get $users $name | default dict)) -}}
{{- end -}}
{{- toJson $users -}}
{{- end -}}

{{- /* Not empty if `helm test` can connect: as the admin User, or anonymously to the default listener. */ -}}
{{- define "ottla.isTestable" -}}
{{- $spec := .Values.cluster.spec | default dict -}}
{{- if and .Values.cluster.enabled (or .Values.cluster.secure (not (or $spec.listeners (hasKey $spec "authorization")))) -}}true{{- end -}}
{{- end -}}

{{- define "ottla.chartLabels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/part-of: ottla
{{- end -}}

{{- define "ottla.selector" -}}
app.kubernetes.io/name: {{ include "ottla.name" . }}-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "ottla.labels" -}}
{{ include "ottla.chartLabels" . }}
{{ include "ottla.selector" . }}
app.kubernetes.io/component: operator
{{- end -}}

{{- /* The watched namespaces, separated by commas, or empty for all namespaces. */ -}}
{{- define "ottla.namespaces" -}}
{{- if .Values.operator.clusterWide -}}
{{- else if .Values.operator.watchNamespaces -}}
{{- join "," .Values.operator.watchNamespaces -}}
{{- else -}}
{{- .Release.Namespace -}}
{{- end -}}
{{- end -}}

{{- define "ottla.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}

{{- define "ottla.podSecurity" -}}
{{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- mergeOverwrite $restricted (.Values.operator.podSecurityContext | default dict) | toYaml -}}
{{- end -}}

{{- /* Not empty if Helm itself installs the release. Rendered manifests have no revisions to roll back to. */ -}}
{{- define "ottla.hasHistory" -}}
{{- if or (eq (toString (.Values.rollbackGuard).enabled) "true") (lookup "v1" "Secret" .Release.Namespace "") -}}true{{- end -}}
{{- end -}}

{{- /* Not empty if the release has the rollback guard, which takes cluster-wide rights to install. */ -}}
{{- define "ottla.hasGuard" -}}
{{- $enabled := toString (.Values.rollbackGuard).enabled -}}
{{- $hasClusterRole := and .Values.rbac.create (or .Values.operator.clusterWide .Values.operator.readNodes) -}}
{{- if and (ne $enabled "false") (or (eq $enabled "true") .Values.crds.install $hasClusterRole) -}}
{{- include "ottla.hasHistory" . -}}
{{- end -}}
{{- end -}}

{{- define "ottla.guard" -}}{{ include "ottla.fullname" . }}-rollback-guard{{- end -}}

{{- /* The metadata of a pod that runs to completion. Its own `labels` and `annotations` take precedence. */ -}}
{{- define "ottla.jobMetadata" -}}
{{- $values := .root.Values -}}
labels: {{- merge (dict) .labels (($values.jobs).podLabels | default dict) ($values.operator.podLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) (($values.jobs).podAnnotations | default dict) ($values.operator.podAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* The fields that such a pod needs in order to start wherever the operator does. */ -}}
{{- define "ottla.jobPlacement" -}}
{{- $fields := pick .Values.operator "nodeSelector" "tolerations" "priorityClassName" -}}
{{- range $field, $value := set $fields "imagePullSecrets" .Values.image.pullSecrets }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* The spec of a hook Job that runs `ottla-operator VERB` on the resources in the ConfigMap `name`. */ -}}
{{- define "ottla.resourcesJob" -}}
{{- $values := .root.Values -}}
{{- /* A failed rollback Job locks the release, so it must last until the operator deletes it. */ -}}
backoffLimit: {{ if .isRollback }}6{{ else }}0{{ end }}
activeDeadlineSeconds: {{ if .isRollback }}280{{ else }}{{ add 120 (.waitSeconds | default 0) }}{{ end }}
ttlSecondsAfterFinished: 3600
template:
  metadata: {{- include "ottla.jobMetadata" . | nindent 4 }}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ .name }}
    automountServiceAccountToken: true
    enableServiceLinks: false
    securityContext: {{- include "ottla.podSecurity" .root | nindent 6 }}
    {{- include "ottla.jobPlacement" .root | trim | nindent 4 }}
    containers:
      - name: {{ .verb }}
        image: {{ .image }}
        imagePullPolicy: {{ $values.image.pullPolicy }}
        command: [/ottla-operator, {{ .verb }}, --namespace, {{ .root.Release.Namespace }}, --configmap, {{ .name }}{{ if .isRollback }}, --rollback{{ end }}{{ with .waitSeconds }}, --wait-seconds={{ . }}{{ end }}]
        env:
          - name: JOB_NAME
            valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/job-name']"}}
        resources:
          requests: {cpu: 10m, memory: 16Mi}
          limits: {cpu: 500m, memory: 64Mi}
        securityContext: {{- include "ottla.containerSecurity" .root | nindent 10 }}
{{- end -}}
