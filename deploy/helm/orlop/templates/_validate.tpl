{{/* Rejects combinations of values that the schema cannot explain. */}}
{{- define "orlop.validate" -}}
{{- $problems := include "orlop.sizeProblems" . | splitList "\n" | compact }}
{{- with .Values }}

{{- if not .secrets.clusterKey.name }}
{{- $problems = append $problems "secrets.clusterKey.name must name a Secret with a key from `openssl rand -base64 32`" }}
{{- end }}
{{- if not (or .secrets.authToken.name .secrets.users.name (get .config "jwt-issuer")) }}
{{- $problems = append $problems "clients must authenticate: set secrets.authToken.name, secrets.users.name or config.jwt-issuer" }}
{{- end }}
{{- if and .secrets.dataKey.name (not .persistence.enabled) }}
{{- $problems = append $problems "secrets.dataKey needs persistence.enabled" }}
{{- end }}

{{- if and .tls.enabled (not .tls.secretName) }}
{{- $hosts := printf "%s and *.%s" (include "orlop.serviceHost" $) (include "orlop.podDomain" $) }}
{{- $problems = append $problems (printf "tls.secretName must name a Secret with a certificate for %s; tls.enabled=false sends tokens and data in plaintext instead" $hosts) }}
{{- end }}
{{- if and (not .tls.enabled) (ne .tls.clientAuth "none") }}
{{- $problems = append $problems "tls.clientAuth needs tls.enabled" }}
{{- end }}
{{- if and (eq .tls.clientAuth "required") (not .tls.clientSecretName) }}
{{- $problems = append $problems "tls.clientAuth=required needs tls.clientSecretName, because the probes must present a certificate too" }}
{{- end }}

{{- if and .replicaCount (lt (int .replicaCount) (int .replicationFactor)) }}
{{- $problems = append $problems (printf "replicaCount must be 0 or at least replicationFactor (%d), because a node holds one copy of a key" (int .replicationFactor)) }}
{{- end }}
{{- if le (int .terminationGracePeriodSeconds) (add .preStopSleepSeconds 20) }}
{{- $problems = append $problems "terminationGracePeriodSeconds must exceed preStopSleepSeconds by more than 20, or nodes are killed while they stop" }}
{{- end }}
{{- $ports := include "orlop.clientPorts" $ | fromYaml | values }}
{{- if ne (len $ports) (len (uniq $ports)) }}
{{- $problems = append $problems "grpc.port, thrift.port, resp.port and resp.clusterPort must differ from each other and from 7700" }}
{{- end }}
{{- if and .resp.clusterPort (not .resp.enabled) }}
{{- $problems = append $problems "resp.clusterPort needs resp.enabled" }}
{{- end }}
{{- if and .service.loadBalancerSourceRanges (ne .service.type "LoadBalancer") }}
{{- $problems = append $problems "service.loadBalancerSourceRanges needs service.type=LoadBalancer" }}
{{- end }}
{{- range $name, $_ := .commonLabels }}
{{- if regexMatch "^(app.kubernetes.io/(name|instance|component|version|managed-by)|helm.sh/chart)$" $name }}
{{- $problems = append $problems (printf "commonLabels must not have %s, which the chart sets" $name) }}
{{- end }}
{{- end }}
{{- if not (or .serviceAccount.create .serviceAccount.name) }}
{{- $problems = append $problems "serviceAccount.create=false needs serviceAccount.name" }}
{{- end }}

{{- if and .serviceMonitor.enabled (not .serviceMonitor.tokenSecret.name) }}
{{- $problems = append $problems "serviceMonitor.tokenSecret.name must name a Secret with the API key of a user with the role monitor" }}
{{- end }}
{{- if and .backup.enabled (eq (empty .backup.existingClaim) (empty .backup.s3Url)) }}
{{- $problems = append $problems "either backup.s3Url or backup.existingClaim must name the place for the backups" }}
{{- else if and .backup.enabled .backup.existingClaim (gt (int .replicaCount) 1) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .backup.existingClaim }}
{{- if and $claim (not (has "ReadWriteMany" $claim.spec.accessModes)) }}
{{- $problems = append $problems "backup.existingClaim must be ReadWriteMany, because all nodes mount it: use another claim, or backup.s3Url" }}
{{- end }}
{{- end }}

{{- $managed := "^(name|host|replicas|quota|data-dir|keep-state|allow-plaintext|discovery|bootstrap-expect|(.+-)?port|(advertise|backup|join|tls|kubernetes)(-.+)?|(auth-token|cluster-key|data-key|remote-key|users)-file)$" }}
{{- range $name, $_ := .config }}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
{{- $problems = append $problems (printf "config.%s is not a setting: names are in lower case with hyphens, such as max-value" $name) }}
{{- else if regexMatch "^(auth-token|cluster-key|remote-key|.+-token)$" $name }}
{{- $problems = append $problems (printf "config.%s would put a secret into a ConfigMap: use secrets or extraEnv" $name) }}
{{- else if regexMatch $managed $name }}
{{- $problems = append $problems (printf "config.%s is set by the chart: use the chart's own values" $name) }}
{{- end }}
{{- end }}

{{- end }}
{{- if $problems }}
{{- fail (printf "\n- %s\nSee docs/operating/kubernetes.md." (join "\n- " $problems)) }}
{{- end }}
{{- end }}
