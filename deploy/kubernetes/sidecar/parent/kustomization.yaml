# A Job whose sidecar fetches everything from a central mirror (Kubernetes 1.29 or newer). See docs/sidecar-recipes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ci
resources:
  - ../job
  - service-account.yaml
patches:
  - path: volume.yaml
configMapGenerator:
  - name: terramirror-sidecar
    files:
      - config.yaml
