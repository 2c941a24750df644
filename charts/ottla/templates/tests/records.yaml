{{- if include "ottla.isTestable" . }}
{{- $cluster := include "ottla.cluster" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "ottla.fullname" . }}-test
  namespace: {{ .Release.Namespace }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "ottla.jobMetadata" (dict "root" . "labels" (include "ottla.chartLabels" . | fromYaml) "annotations" $hook) | nindent 2 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- include "ottla.podSecurity" . | nindent 4 }}
  {{- include "ottla.jobPlacement" . | trim | nindent 2 }}
  containers:
    - name: records
      image: {{ include "ottla.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/ottla]
      # Produces for five seconds with acks=all to a temporary topic, reads everything back, and deletes it.
      args:
        - soak
        - ottla-helm-test
        {{- if .Values.cluster.secure }}
        - --command-config=/etc/ottla-user/client.properties
        {{- else }}
        - --bootstrap={{ $cluster }}-bootstrap.{{ .Release.Namespace }}.svc:9092
        {{- end }}
        - --rate={{ div (int .Values.tests.records) 5 | max 1 }}
        - --seconds=5
        - --partitions=3
        # The Service, and the password and ACLs of the User, may take effect after the Cluster is ready.
        - --startup-timeout=120
        - --delete
      securityContext: {{- include "ottla.containerSecurity" . | nindent 8 }}
      {{- if .Values.cluster.secure }}
      env:
        - name: OTTLA_BOOTSTRAP
          valueFrom: {secretKeyRef: {name: {{ $cluster }}-admin, key: bootstrap.servers}}
      volumeMounts: [{name: user, mountPath: /etc/ottla-user, readOnly: true}]
  volumes: [{name: user, secret: {secretName: {{ $cluster }}-admin}}]
      {{- end }}
{{- end }}
