# Allows node drains: clients wait while the single pod moves. `minAvailable: 1` would block every drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: terramirror
  labels: { app.kubernetes.io/name: terramirror }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: terramirror }
