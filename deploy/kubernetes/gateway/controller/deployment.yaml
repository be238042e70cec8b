apiVersion: apps/v1
kind: Deployment
metadata:
  name: terramirror-gateway
  namespace: terramirror-gateway
  labels: { app.kubernetes.io/name: terramirror-gateway }
spec:
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: terramirror-gateway }
  template:
    metadata:
      labels: { app.kubernetes.io/name: terramirror-gateway }
    spec:
      serviceAccountName: terramirror-gateway
      # Must exceed the preStop pause plus the 30 seconds that running downloads get to finish.
      terminationGracePeriodSeconds: 45
      enableServiceLinks: false
      securityContext:
        runAsUser: 65532
        runAsGroup: 0
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: terramirror-gateway }
      containers:
        - name: gateway
          image: terramirror
          args:
            - gateway
            # Use LoadBalancer for clients outside the cluster.
            - --service-type=ClusterIP
            - --pod-label=app.kubernetes.io/name=terramirror-gateway
            # Generated certificates can cover this domain and its subdomains.
            - --certificate-domain=mirror.example.com
            # Anyone who can create a Gateway in a watched namespace gets such a certificate.
            - --watch-namespace=ci
          ports:
            - { name: health, containerPort: 8081 }
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # New connections still arrive until every node knows that the pod is stopping.
            preStop:
              sleep: { seconds: 5 }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
