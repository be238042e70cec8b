# What ../parent and ../seed share. Apply one of those.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - job.yaml
images:
  - name: terramirror
    newName: registry.example/terramirror
    newTag: 3.0.0
