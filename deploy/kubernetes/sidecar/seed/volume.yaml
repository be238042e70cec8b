apiVersion: batch/v1
kind: Job
metadata:
  name: terraform-runner
spec:
  template:
    spec:
      initContainers:
        - name: terramirror
          volumeMounts:
            - { name: terramirror-seed, mountPath: /seed, readOnly: true }
      volumes:
        - name: terramirror-seed
          persistentVolumeClaim: { claimName: terramirror-seed, readOnly: true }
