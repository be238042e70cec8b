apiVersion: batch/v1
kind: Job
metadata:
  name: terraform-runner
spec:
  backoffLimit: 0
  # Without a deadline, a Job whose sidecar cannot start never ends. It must exceed your longest run.
  activeDeadlineSeconds: 21600
  template:
    metadata:
      labels: { app.kubernetes.io/name: terraform-runner }
    spec:
      restartPolicy: Never
      # Must exceed the 30 seconds that running downloads get to finish.
      terminationGracePeriodSeconds: 45
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
      containers:
        # Set your runner's image and command here.
        - name: runner
          image: registry.example/your-terraform-runner:1
          env:
            - { name: TF_CLI_CONFIG_FILE, value: /terramirror/cli.tfrc }
            - { name: GIT_CONFIG_SYSTEM, value: /terramirror/gitconfig }
          volumeMounts:
            - { name: terramirror-client, mountPath: /terramirror, readOnly: true }
      initContainers:
        # restartPolicy makes the mirror a sidecar: it is ready before the runner starts, and stops last.
        - name: terramirror
          image: terramirror
          restartPolicy: Always
          # The kubelet cannot reach a loopback address. The port opens after the seed, which gets 30 minutes.
          startupProbe:
            exec: { command: [terramirror, healthcheck] }
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 900
          livenessProbe:
            exec: { command: [terramirror, healthcheck] }
            periodSeconds: 30
            timeoutSeconds: 10
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            runAsUser: 65532
            runAsGroup: 0
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
          volumeMounts:
            - { name: terramirror-data, mountPath: /data }
            - { name: terramirror-config, mountPath: /etc/terramirror, readOnly: true }
            - { name: terramirror-tmp, mountPath: /tmp }
            - { name: terramirror-client, mountPath: /terramirror }
      volumes:
        - name: terramirror-data
          emptyDir: { sizeLimit: 50Gi }
        - name: terramirror-config
          configMap: { name: terramirror-sidecar }
        - name: terramirror-tmp
          emptyDir: { medium: Memory, sizeLimit: 32Mi }
        - name: terramirror-client
          emptyDir: {}
