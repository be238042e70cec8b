{{- /* Rejects values that would install but not work. Renders nothing. */}}
{{- $values := .Values }}
{{- $config := include "terramirror.config" . | fromYaml }}
{{- $gateway := $values.gateway }}
{{- $tls := ($config.listen).tls }}
{{- $hasFiles := and (kindIs "map" $tls) (or $tls.certFile $tls.keyFile $tls.clientCaFile) }}
{{- $hasAuth := include "terramirror.hasAuth" $config }}
{{- $requiresClientCertificate := and $hasFiles $tls.clientCaFile }}
{{- $isPrivate := include "terramirror.isPrivate" . }}
{{- $isPlain := and (not $isPrivate) (eq (include "terramirror.scheme" .) "http") }}
{{- $isPublished := or $gateway.enabled ($values.ingress).enabled ($values.httpRoute).enabled }}

{{- if eq $values.mode "fleet" }}
  {{- if not ($config.shared).bucket }}
    {{- fail "a fleet needs config.shared.bucket" }}
  {{- end }}
  {{- if and (hasKey $config.shared "azure") (not ($config.shared.azure).account) }}
    {{- fail "set config.shared.azure.account to the storage account, or remove config.shared.azure to use S3" }}
  {{- end }}
  {{- if not (or $hasFiles $isPlain) }}
    {{- fail "a fleet needs tls.secretName, or files in config.listen.tls: otherwise each replica creates its own CA" }}
  {{- end }}
  {{- if $values.persistence.existingClaim }}
    {{- fail "replicas cannot share a volume: remove persistence.existingClaim, or use mode=standalone" }}
  {{- end }}
{{- else if ($values.autoscaling).enabled }}
  {{- fail "autoscaling needs mode=fleet" }}
{{- end }}

{{- if eq $values.mode "standalone" }}
  {{- if gt (int $values.replicaCount) 1 }}
    {{- fail "only one process may write the volume: for a replicaCount above 1, use mode=fleet" }}
  {{- end }}
  {{- if ne (($values.strategy).type | default "Recreate") "Recreate" }}
    {{- fail "only one process may write the volume, so strategy.type must be Recreate; mode=fleet has rolling updates" }}
  {{- end }}
{{- end }}

{{- if eq $values.mode "sidecar" }}
  {{- if not $values.sidecar.runner.image }}
    {{- fail "set sidecar.runner.image to the image of your CI runner" }}
  {{- end }}
  {{- if or $isPublished $values.serviceMonitor.enabled $values.tls.secretName $values.adminSecretName $values.strategy }}
    {{- fail "a sidecar serves only its own pod: remove gateway, ingress, httpRoute, serviceMonitor, tls, adminSecretName and strategy" }}
  {{- end }}
  {{- if $isPlain }}
    {{- fail "the runner needs TLS: remove `tls: off` from config.listen" }}
  {{- end }}
  {{- if and $values.persistence.existingClaim (gt (int (include "terramirror.firstSet" (list $values.replicaCount $values.sidecar.replicas))) 1) }}
    {{- fail "replicas cannot share a volume: remove persistence.existingClaim, or run one replica" }}
  {{- end }}
{{- end }}

{{- if and $config.shared (or $config.seed $config.parent) }}
  {{- fail "a fleet cannot have a parent or a seed: remove config.shared, and use mode=sidecar or mode=standalone" }}
{{- end }}
{{- if and (eq (toString $config.seedInPlace) "true") (not $config.seed) }}
  {{- fail "config.seedInPlace needs a seed: set sidecar.seed or config.seed, or remove it" }}
{{- end }}
{{- if and $config.seed $config.parent }}
  {{- fail "a mirror with a seed fetches nothing: remove either config.parent or the seed" }}
{{- end }}
{{- if and ($values.sidecar).seed (not $isPrivate) }}
  {{- fail "sidecar.seed needs mode=sidecar; in other modes, use config.seed with extraVolumes and extraVolumeMounts" }}
{{- end }}
{{- if and (($values.sidecar).parent | default dict | values | compact) (not (and $isPrivate $config.parent)) }}
  {{- fail "sidecar.parent needs mode=sidecar and config.parent.url" }}
{{- end }}
{{- if and $isPrivate (or (ne (toString $config.listen.host) "127.0.0.1") (not (has (toString $tls | lower) (list "off" "false")))) }}
  {{- fail "this sidecar serves only its own pod, over loopback: remove host and tls from config.listen" }}
{{- end }}
{{- if and (or ($values.sidecar).keepCliConfig ($values.sidecar).gitconfigAll) (not $isPrivate) }}
  {{- fail "sidecar.keepCliConfig and sidecar.gitconfigAll need the generated files: use mode=sidecar with config.parent or a seed" }}
{{- end }}

{{- with $config.transparent }}
  {{- $hosts := include "terramirror.transparentHosts" $ | fromJsonArray }}
  {{- $address := toString (.listen).host }}
  {{- $port := include "terramirror.transparentPort" $ | int }}
  {{- $ownTls := include "terramirror.transparentTls" $ }}
  {{- if and (eq $values.mode "sidecar") (not $isPrivate) }}
    {{- fail "config.transparent needs a sidecar that does not contact the origins: set config.parent.url or sidecar.seed" }}
  {{- end }}
  {{- if not (or $config.parent $config.seed (regexMatch "^sealed$|[$]" (toString $config.mode | lower))) }}
    {{- fail "with config.transparent, the mirror's requests to the origins could reach itself: set config.parent.url, a seed, or config.mode=sealed" }}
  {{- end }}
  {{- if or $hasAuth $requiresClientCertificate }}
    {{- fail "clients send no credentials for the mirror to the real names: remove config.auth and config.listen.tls.clientCaFile, or set config.transparent in a second release whose parent is this mirror" }}
  {{- end }}
  {{- if has (($config.parent).url | default "" | lower | urlParse).hostname $hosts }}
    {{- fail "the mirror would be its own parent: remove the host of config.parent.url from config.transparent.hosts" }}
  {{- end }}
  {{- $admin := ternary $config.admin dict (kindIs "map" $config.admin) }}
  {{- if has $port (list ($config.listen.port | default 8443 | int) (($admin.listen).port | default 8444 | int)) }}
    {{- fail (printf "config.transparent needs a port of its own, but config.listen or config.admin.listen uses %d too: change one of them" $port) }}
  {{- end }}
  {{- if $isPrivate }}
    {{- if or (not (has $address (list "<nil>" "127.0.0.1"))) (ne $port 443) (eq $ownTls "off") }}
      {{- fail "the runner connects to 127.0.0.1:443 with TLS: remove host, port and `tls: off` from config.transparent.listen" }}
    {{- end }}
    {{- range $hosts }}
      {{- if not (regexMatch "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$" .) }}
        {{- fail (printf "hostAliases cannot contain %s: in config.transparent.hosts, write each name in ASCII, without a port, wildcard or placeholder" .) }}
      {{- end }}
    {{- end }}
  {{- else }}
    {{- if include "terramirror.isLoopback" $address }}
      {{- fail "the Service cannot reach a loopback address: remove host from config.transparent.listen" }}
    {{- end }}
    {{- if eq (include "terramirror.transparentServicePort" $) (include "terramirror.servicePort" $) }}
      {{- fail (printf "config.transparent uses port %s of the Service: set service.port to another port" (include "terramirror.servicePort" $)) }}
    {{- end }}
    {{- if and (eq $values.mode "fleet") (eq $ownTls "auto") }}
      {{- fail "a fleet needs certFile and keyFile, or `off`, in config.transparent.listen.tls: otherwise each replica creates its own CA" }}
    {{- end }}
  {{- end }}
  {{- $served := concat (include "terramirror.servedOrigins" $ | fromJsonArray) (keys ($config.git | default dict)) | join "|" | lower }}
  {{- /* Only the mirror can check placeholders, Unicode names and the sites of programs. */}}
  {{- if and (not (hasKey $config "programs")) (regexMatch "^[a-z0-9.:*|-]*$" (print $served (join "" $hosts))) }}
    {{- range $hosts }}
      {{- if not (regexMatch (printf "^(%s)$" ($served | replace "." "[.]" | replace "*" ".+")) (trimSuffix ":443" .)) }}
        {{- fail (printf "config.transparent.hosts lists %s, which the mirror does not serve: add it to config.origins or config.git, or set config.programs for a release site" .) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and (hasKey ($config.listen | default dict) "port") (eq (int $config.listen.port) 0) }}
  {{- fail "config.listen.port must be a fixed number, because the probes and the Service need it" }}
{{- end }}
{{- if and $hasFiles (or $tls.auto $tls.names (not $tls.certFile) (not $tls.keyFile)) }}
  {{- fail "use either the automatic certificate (auto and names in config.listen.tls) or your own (tls.secretName, or certFile and keyFile)" }}
{{- end }}
{{- if $isPlain }}
  {{- if not (or (include "terramirror.publicHost" .) $values.config.publicUrl) }}
    {{- fail "clients need TLS: with `tls: off` in config.listen, set config.publicUrl to your proxy, or let the chart derive it from a host name in ingress, httpRoute or gateway" }}
  {{- end }}
  {{- if and $hasAuth (not $config.listen.trustedProxies) }}
    {{- fail "with config.auth and `tls: off`, set config.listen.trustedProxies to the network of the proxy that terminates TLS" }}
  {{- end }}
{{- end }}

{{- if and (include "terramirror.isReachable" $config) (not (hasKey $config "auth")) (not $requiresClientCertificate) }}
  {{- with include "terramirror.privateSources" $config | fromJsonArray }}
    {{- $risk := printf "anyone who can reach this mirror could download private items of %s without credentials" (join ", " .) }}
    {{- if $config.transparent }}
      {{- fail (printf "%s: clients of config.transparent have no credentials, so limit who can connect, and then add `--set config.auth=off`" $risk) }}
    {{- end }}
    {{- fail (printf "%s: run `terramirror token ci` and add `--set config.auth.tokens.ci.sha256=SHA256` with the SHA-256 that it prints, or add `--set config.auth=off` if everyone on the network may have them" $risk) }}
  {{- end }}
{{- end }}

{{- with $values.serviceMonitor }}
  {{- if and (or (and .enabled $hasAuth) .tokenSha256) (not .tokenSecretName) }}
    {{- fail "with config.auth, Prometheus needs a token with the role metrics: set serviceMonitor.tokenSecretName" }}
  {{- end }}
  {{- if and .tokenSecretName (or $isPlain (and .enabled (not (kindIs "map" $config.admin)))) }}
    {{- fail "serviceMonitor.tokenSecretName needs the admin listener with TLS: do not turn off config.admin or config.listen.tls" }}
  {{- end }}
{{- end }}

{{- with ($values.service).adminPort }}
  {{- if eq $values.mode "sidecar" }}
    {{- fail "a sidecar has no Service: remove service.adminPort, and warm its parent or use kubectl exec" }}
  {{- end }}
  {{- if not (kindIs "map" $config.admin) }}
    {{- fail "service.adminPort needs the admin API: remove `admin: off` from config, or remove service.adminPort" }}
  {{- end }}
  {{- if $isPlain }}
    {{- fail "service.adminPort needs TLS, because requests carry the admin token: remove `tls: off` from config.listen, or use kubectl port-forward instead" }}
  {{- end }}
  {{- $listen := $config.admin.listen | default dict }}
  {{- $isLoopback := include "terramirror.isLoopback" ($listen.host | default "127.0.0.1") }}
  {{- if or $listen.socket $isLoopback (eq (toString $listen.port) "0") }}
    {{- fail "service.adminPort cannot reach a socket, a loopback address or port 0: remove that from config.admin.listen" }}
  {{- end }}
  {{- $usedPorts := list (include "terramirror.servicePort" $) }}
  {{- if $config.transparent }}{{ $usedPorts = append $usedPorts (include "terramirror.transparentServicePort" $) }}{{ end }}
  {{- if has (int . | toString) $usedPorts }}
    {{- fail (printf "the Service already uses port %d for clients: set service.adminPort to another port" (int .)) }}
  {{- end }}
{{- end }}

{{- if and ($values.ingress).enabled (not $values.ingress.hosts) }}
  {{- fail "set ingress.hosts to the names that clients use" }}
{{- end }}
{{- if and ($values.httpRoute).enabled (not $values.httpRoute.parentRefs) }}
  {{- fail "set httpRoute.parentRefs to your Gateway" }}
{{- end }}
{{- if $gateway.enabled }}
  {{- if ($values.httpRoute).enabled }}
    {{- fail "enable either gateway, which creates a Gateway, or httpRoute, which uses an existing one" }}
  {{- end }}
  {{- if not $gateway.hostname }}
    {{- fail "set gateway.hostname to the name that clients use" }}
  {{- end }}
  {{- if not (or $gateway.controller.enabled $gateway.certificateSecretName) }}
    {{- fail "without gateway.controller, set gateway.certificateSecretName" }}
  {{- end }}
  {{- if and $gateway.controller.enabled (eq $gateway.controller.namespace .Release.Namespace) }}
    {{- fail "gateway.controller.namespace must differ from the release's: the gateway may change every Service in it" }}
  {{- end }}
{{- end }}
