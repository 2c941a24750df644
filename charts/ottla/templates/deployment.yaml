{{- $hasGuard := include "ottla.hasGuard" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "ottla.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ottla.labels" . | nindent 8 }}
        {{- with .Values.operator.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.operator.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "ottla.serviceAccount" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: {{- include "ottla.podSecurity" . | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- else }}
      {{- /* With Kubernetes' default, no status would change for five minutes after the loss of the node. */}}
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "ottla.selector" . | nindent 14 }}
      {{- with .Values.operator.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $hasGuard }}
      volumes: [{name: guard, secret: {secretName: {{ include "ottla.guard" . }}, optional: true}}]
      {{- end }}
      containers:
        - name: operator
          image: {{ include "ottla.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/ottla-operator]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: OTTLA_OPERATOR_WATCH_NAMESPACES, value: {{ include "ottla.namespaces" . | quote }}}
            - {name: OTTLA_OPERATOR_BROKER_IMAGE, value: {{ include "ottla.image" . | quote }}}
            - {name: OTTLA_OPERATOR_LEASE_NAME, value: {{ include "ottla.operator" . | quote }}}
            - {name: OTTLA_OPERATOR_RELEASE, value: {{ .Release.Name | quote }}}
            - {name: OTTLA_OPERATOR_READ_NODES, value: {{ .Values.operator.readNodes | quote }}}
            {{- if .Values.operator.strimzi }}
            - {name: OTTLA_OPERATOR_STRIMZI, value: "true"}
            {{- end }}
            - {name: OTTLA_OPERATOR_LOG_FORMAT, value: {{ .Values.operator.logFormat | quote }}}
            - {name: OTTLA_OPERATOR_LOG_LEVEL, value: {{ .Values.operator.logLevel | quote }}}
            {{- with .Values.image.pullSecrets }}
            - {name: OTTLA_OPERATOR_BROKER_PULL_SECRETS, value: "{{ range $index, $secret := . }}{{ if $index }},{{ end }}{{ $secret.name }}{{ end }}"}
            {{- end }}
            {{- if $hasGuard }}
            - {name: OTTLA_OPERATOR_ROLLBACK_GUARD_CERTIFICATES, value: /etc/ottla-guard}
            {{- end }}
            {{- with .Values.operator.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
            {{- if $hasGuard }}
            {{- /* Firewalls between the control plane and the nodes admit the kubelet's port number. */}}
            - {name: https-guard, containerPort: 10250}
          volumeMounts: [{name: guard, mountPath: /etc/ottla-guard, readOnly: true}]
            {{- end }}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 20
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          resources: {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext: {{- include "ottla.containerSecurity" . | nindent 12 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector: {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http}
    {{- if $hasGuard }}
    - {name: https-guard, port: 443, targetPort: https-guard}
    {{- end }}
