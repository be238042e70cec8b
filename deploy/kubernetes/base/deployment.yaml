apiVersion: apps/v1
kind: Deployment
metadata:
  name: terramirror
  labels: { app.kubernetes.io/name: terramirror }
spec:
  # Only one process can write to the volume, so there is one replica, and the old pod stops before a new pod starts.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: terramirror }
  template:
    metadata:
      labels: { app.kubernetes.io/name: terramirror }
    spec:
      # Must exceed the 30 seconds that running downloads get to finish.
      terminationGracePeriodSeconds: 45
      # Otherwise, a Service named terramirror would put TERRAMIRROR_… variables into the environment.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsUser: 65532
        runAsGroup: 0
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: terramirror
          image: terramirror
          ports:
            - { name: https, containerPort: 8443 }
          env:
            # For the admin API, which listens only inside the pod. Without the Secret, the mirror generates a token.
            - name: TERRAMIRROR_ADMIN_TOKEN
              valueFrom:
                secretKeyRef: { name: terramirror-admin, key: token, optional: true }
          startupProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/terramirror, readOnly: true }
            # Used only to cache compiled code, which speeds up the next start.
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: terramirror }
        - name: config
          configMap: { name: terramirror }
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 32Mi }
