# The gateway stores its CA in this empty Secret, so it needs no permission to create Secrets.
apiVersion: v1
kind: Secret
metadata: { name: terramirror-gateway-authority, namespace: terramirror-gateway }
type: Opaque
