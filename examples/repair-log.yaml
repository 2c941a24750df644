# Runs `ottla recover` on the volume of broker 0 while the Cluster demo hibernates.
# See docs/troubleshoot/recovery-kubernetes.md#repair-a-log.
apiVersion: batch/v1
kind: Job
metadata:
  name: repair-log
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      # Use the same user as the brokers.
      securityContext: {runAsUser: 65532, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: recover
          image: ottla:0.5.0
          args:
            - recover
            - --data-dir=/var/lib/ottla
            - --keep-intact-prefix=orders-0
            # Add --execute here after reading the plan.
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /var/lib/ottla}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data-demo-0}}]
