- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: terramirror-sidecar
    namespace: ci
  data:
    config.yaml: |
      dataDir: /data
      listen:
        host: 127.0.0.1
      log:
        format: json
      ...
    terraformrc: |
      provider_installation {
        network_mirror {
          url = "https://localhost:8443/providers/"
        }
        direct { exclude = ["*/*/*"] }
      }
- apiVersion: apps/v1
  kind: StatefulSet
  metadata:
    name: terraform-runner
    namespace: ci
  spec:
    serviceName: terraform-runner
    replicas: 1
    selector:
      matchLabels:
        app.kubernetes.io/name: terraform-runner
    template:
      metadata:
        labels:
          app.kubernetes.io/name: terraform-runner
        annotations:
          checksum/config: dcfdadb430ad5d424b42d8fc447b221573b85bbeed293d877f4e9ad9e24e0a71
      spec:
        enableServiceLinks: false
        terminationGracePeriodSeconds: 45
        securityContext:
          fsGroup: 65532
          fsGroupChangePolicy: OnRootMismatch
        initContainers:
          - name: terramirror
            restartPolicy: Always
            image: terramirror:any
            resources:
              limits:
                memory: 1Gi
              requests:
                cpu: 100m
                memory: 256Mi
            livenessProbe:
              exec:
                command:
                  - terramirror
                  - healthcheck
              periodSeconds: 30
              timeoutSeconds: 10
            startupProbe:
              exec:
                command:
                  - terramirror
                  - healthcheck
              failureThreshold: 900
              periodSeconds: 2
              timeoutSeconds: 10
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                  - ALL
              readOnlyRootFilesystem: true
              runAsGroup: 0
              runAsNonRoot: true
              runAsUser: 65532
              seccompProfile:
                type: RuntimeDefault
            volumeMounts:
              - name: terramirror-data
                mountPath: /data
              - name: terramirror-config
                mountPath: /etc/terramirror
                readOnly: true
              - name: terramirror-tmp
                mountPath: /tmp
        containers:
          - image: registry.example/your-terraform-runner:1
            name: runner
            env:
              - name: TF_CLI_CONFIG_FILE
                value: /etc/terraform/terraformrc
              - name: SSL_CERT_FILE
                value: /etc/terraform/ca-bundle.pem
            volumeMounts:
              - name: terramirror-config
                mountPath: /etc/terraform/terraformrc
                subPath: terraformrc
                readOnly: true
              - name: terramirror-data
                mountPath: /etc/terraform/ca-bundle.pem
                subPath: state/tls/ca-bundle.pem
                readOnly: true
        volumes:
          - name: terramirror-config
            configMap:
              name: terramirror-sidecar
          - name: terramirror-tmp
            emptyDir:
              medium: Memory
              sizeLimit: 32Mi
    volumeClaimTemplates:
      - metadata:
          name: terramirror-data
        spec:
          accessModes:
            - ReadWriteOnce
          resources:
            requests:
              storage: 50Gi
