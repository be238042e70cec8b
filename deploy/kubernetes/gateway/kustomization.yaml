# Publishes the mirror of ../base through Terramirror's own gateway. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - controller
  - route
  - backend-ca-rbac.yaml
images:
  - name: terramirror
    newName: registry.example/terramirror
    newTag: 3.0.0
