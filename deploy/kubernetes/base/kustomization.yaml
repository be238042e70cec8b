# One mirror for all pods of a cluster: kubectl apply -k deploy/kubernetes/base. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# This namespace also appears in config.yaml, because clients reach the mirror at https://terramirror.ci.svc:8443/.
namespace: ci
resources:
  - deployment.yaml
  - service.yaml
  - persistent-volume-claim.yaml
  - pod-disruption-budget.yaml
  # Requires the Prometheus Operator. Remove this line if you do not use the operator.
  - service-monitor.yaml
configMapGenerator:
  - name: terramirror
    files:
      - config.yaml
images:
  - name: terramirror
    newName: registry.example/terramirror
    newTag: 3.0.0
