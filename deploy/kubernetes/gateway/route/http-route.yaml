# Publishes only the paths that clients need. /metrics and the probes stay inside the cluster.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: { name: terramirror }
spec:
  parentRefs:
    - { name: terramirror, sectionName: https }
  rules:
    - matches:
        - path: { type: Exact, value: /.well-known/terraform.json }
        # Discovery for tools that take one registry URL. Add a line for each further origin.
        - path: { type: Exact, value: /registry.terraform.io/.well-known/terraform.json }
        - path: { type: Exact, value: /registry.opentofu.org/.well-known/terraform.json }
        - path: { type: PathPrefix, value: /providers/ }
        - path: { type: PathPrefix, value: /providers-uncompressed/ }
        - path: { type: PathPrefix, value: /v1/ }
        - path: { type: PathPrefix, value: /git/ }
        - path: { type: PathPrefix, value: /releases/ }
        - path: { type: Exact, value: /install.sh }
        - path: { type: PathPrefix, value: /install/ }
        # The same protocols with a token in the path.
        - path: { type: PathPrefix, value: /t/ }
      filters:
        # Without this filter, an unknown path would show browsers the mirror's page, which lists the origins.
        - type: RequestHeaderModifier
          requestHeaderModifier:
            set:
              - { name: Accept, value: application/json }
      # An uncached archive can take minutes, and some implementations stop a request after 15 seconds by default.
      timeouts: { request: 0s }
      backendRefs:
        - { name: terramirror, port: 8443 }
