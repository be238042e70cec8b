# The Job of ../../seed, with the registries served under their real names. See docs/sidecar-recipes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ci
resources:
  - ../../seed
components:
  - ../pod
configMapGenerator:
  - name: terramirror-sidecar
    behavior: replace
    files:
      - config.yaml
      #- export-keys.asc
