apiVersion: batch/v1
kind: Job
metadata:
  name: terraform-runner
spec:
  template:
    spec:
      serviceAccountName: terraform-runner
      initContainers:
        - name: terramirror
          volumeMounts:
            - { name: terramirror-parent, mountPath: /etc/terramirror-parent, readOnly: true }
      volumes:
        - name: terramirror-parent
          projected:
            sources:
              # Must match the audience of an identity at the parent.
              - serviceAccountToken: { audience: "https://mirror.example.com:8443/", path: token }
              # If the parent has a public certificate, remove this line, and caFile in config.yaml.
              - configMap: { name: terramirror-parent-ca, items: [{ key: ca.pem, path: ca.pem }] }
