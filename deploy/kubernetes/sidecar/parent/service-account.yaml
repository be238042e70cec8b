# An identity at the parent must accept system:serviceaccount:ci:terraform-runner.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: terraform-runner
  labels: { app.kubernetes.io/name: terramirror }
