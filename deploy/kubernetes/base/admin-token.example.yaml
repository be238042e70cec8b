# An example that is not applied automatically. `terramirror` commands inside the pod find the token themselves.
# Other callers send it as a bearer token.
# To create the Secret:
#   kubectl -n ci create secret generic terramirror-admin --from-literal=token="$(openssl rand -base64 32)"
apiVersion: v1
kind: Secret
metadata:
  name: terramirror-admin
  namespace: ci
type: Opaque
stringData:
  token: put-a-long-random-text-here
