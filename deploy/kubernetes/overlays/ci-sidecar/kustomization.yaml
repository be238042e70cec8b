# A CI runner with its own mirror in one pod (Kubernetes 1.29 or newer). Define your runner in runner.yaml, and set
# its name in sidecar.yaml. Then run: kubectl apply -k deploy/kubernetes/overlays/ci-sidecar. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ci
resources:
  - runner.yaml
patches:
  - path: sidecar.yaml
configMapGenerator:
  - name: terramirror-sidecar
    files:
      # For the mirror.
      - config.yaml
      # For the runner.
      - terraformrc
images:
  - name: terramirror
    newName: registry.example/terramirror
    newTag: 3.0.0
