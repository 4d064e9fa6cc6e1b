{{- define "orlop.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* Leaves room for suffixes. The limit must stay, because it is part of the nodes' names. */}}
{{- define "orlop.fullname" -}}
{{- $name := include "orlop.name" . }}
{{- $default := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $default | replace "." "-" | trunc 45 | trimSuffix "-" }}
{{- end }}

{{- define "orlop.headless" -}}
{{ include "orlop.fullname" . }}-headless
{{- end }}

{{- define "orlop.serviceHost" -}}
{{ include "orlop.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* A pod's DNS name is its name in this domain. */}}
{{- define "orlop.podDomain" -}}
{{ include "orlop.headless" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "orlop.scheme" -}}
{{ .Values.tls.enabled | ternary "wss" "ws" }}
{{- end }}

{{- define "orlop.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (include "orlop.fullname" .) }}
{{- end }}

{{- define "orlop.image" -}}
{{- with .Values.image }}
{{- if .digest }}{{ .repository }}@{{ .digest }}
{{- else }}{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}
{{- end }}
{{- end }}
{{- end }}

{{- define "orlop.releaseLabels" -}}
app.kubernetes.io/name: {{ include "orlop.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "orlop.nodeLabels" -}}
{{ include "orlop.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "orlop.layoutLabels" -}}
{{ include "orlop.releaseLabels" . }}
app.kubernetes.io/component: layout
{{- end }}

{{/* Takes the settings of a node, and gives all, or a list such as 0,2. */}}
{{- define "orlop.unsharded" -}}
{{ regexFindAll "all|[0-9]+" (get . "unsharded-databases" | toJson | lower) -1 | join "," }}
{{- end }}

{{- define "orlop.labels" -}}
{{ include "orlop.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The ports for clients, by name. */}}
{{- define "orlop.clientPorts" -}}
client: 7700
{{- range $name := list "grpc" "thrift" "resp" }}
{{- $protocol := get $.Values $name }}
{{- if $protocol.enabled }}
{{ $name }}: {{ int $protocol.port }}
{{- end }}
{{- end }}
{{- with .Values.resp.clusterPort }}
resp-cluster: {{ int . }}
{{- end }}
{{- end }}

{{/* The configuration file. */}}
{{- define "orlop.config" -}}
{{- $defaults := dict "memory" (include "orlop.memory" .) "cluster" (include "orlop.fullname" .) }}
{{- $quotas := list }}
{{- range .Values.quotas }}
{{- $quotas = append $quotas (printf "%d=%s:%s" (int .database) .size (.mode | default "evict")) }}
{{- end }}
{{- if $quotas }}
{{- $_ := set $defaults "quota" (join "," $quotas) }}
{{- end }}
{{- with .Values.backup }}
{{- if .enabled }}
{{- $target := .s3Url | default (include "orlop.backupFolder" $) }}
{{- $_ := merge $defaults (dict "backup-target" $target "backup-schedule" .schedule
    "backup-time-zone" .timeZone "backup-keep" (int .keep)
    "backup-timeout" (printf "%ds" (int .activeDeadlineSeconds))) }}
{{- end }}
{{- end }}
{{- mergeOverwrite $defaults .Values.config | toYaml }}
{{- end }}

{{/* The variables with which the `orlop` command verifies nodes and identifies itself. */}}
{{- define "orlop.clientTlsEnv" -}}
- name: ORLOP_CLIENT_TLS_CA
  value: /etc/orlop/secrets/ca.crt
{{- if eq .Values.tls.clientAuth "required" }}
- name: ORLOP_CLIENT_TLS_CERT
  value: /etc/orlop/secrets/client.crt
- name: ORLOP_CLIENT_TLS_KEY
  value: /etc/orlop/secrets/client.key
{{- end }}
{{- end }}

{{/* The files of those variables, as sources of a projected volume. */}}
{{- define "orlop.clientTlsSources" -}}
- secret:
    name: {{ .Values.tls.secretName | quote }}
    items:
      - {key: ca.crt, path: ca.crt}
{{- if eq .Values.tls.clientAuth "required" }}
- secret:
    name: {{ .Values.tls.clientSecretName | quote }}
    items:
      - {key: tls.crt, path: client.crt}
      - {key: tls.key, path: client.key}
{{- end }}
{{- end }}

{{/* Takes (list SECRET PATH), and gives a source of a projected volume. */}}
{{- define "orlop.secretSource" -}}
- secret:
    name: {{ (first .).name | quote }}
    items:
      - {key: {{ (first .).key | quote }}, path: {{ last . }}}
{{- end }}

{{/* Takes (list $ PATH). The kubelet cannot present a client certificate. */}}
{{- define "orlop.probe" -}}
{{- $tls := (first .).Values.tls }}
{{- if eq $tls.clientAuth "required" -}}
exec:
  command: [orlop-healthcheck, {{ last . }}]
{{- else -}}
httpGet:
  path: {{ last . }}
  port: client
  scheme: {{ $tls.enabled | ternary "HTTPS" "HTTP" }}
{{- end }}
{{- end }}

{{/* The fields that the pods of the nodes and of the Job share. */}}
{{- define "orlop.podDefaults" -}}
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "orlop.backupFolder" -}}
/backups/{{ include "orlop.fullname" . }}
{{- end }}

{{/* A node does not create the folder. A failure here must not keep the cache from starting. */}}
{{- define "orlop.backupFolderContainer" -}}
name: backup-folder
image: {{ include "orlop.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [sh, -c, "mkdir -p -m 700 {{ include "orlop.backupFolder" . }} || true"]
resources:
  {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - {name: backups, mountPath: /backups}
{{- end }}
