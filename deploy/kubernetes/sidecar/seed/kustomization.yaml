# A Job whose sidecar serves the exports on a volume (Kubernetes 1.29 or newer). See docs/sidecar-recipes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ci
resources:
  - ../job
patches:
  - path: volume.yaml
configMapGenerator:
  - name: terramirror-sidecar
    files:
      - config.yaml
      #- export-keys.asc
