# Three replicas that share one S3 bucket, without persistent volumes (Kubernetes 1.30 or newer). Set your bucket in
# config.yaml, and create the Secrets that docs/high-availability.md names.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ci
resources:
  # The base also sets the image.
  - ../../base
  - service-account.yaml
patches:
  - path: deployment.yaml
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: terramirror }
configMapGenerator:
  - name: terramirror
    behavior: replace
    files:
      - config.yaml
