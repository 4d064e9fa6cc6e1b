{{- /* Nodes ignore these settings after the bootstrap, so a hook applies them. */ -}}
{{- $token := empty .Values.secrets.authToken.name
    | ternary .Values.backup.tokenSecret .Values.secrets.authToken -}}
{{- if and .Values.replicaCount $token.name -}}
{{- $name := printf "%s-layout" (include "orlop.fullname" .) -}}
{{- $replicas := int .Values.replicationFactor -}}
{{- $unsharded := include "orlop.unsharded" .Values.config -}}
{{- /* Other upgrades must not need a healthy cluster. A Job that remains has not succeeded. */ -}}
{{- $isDue := true -}}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (include "orlop.fullname" .)).data -}}
{{- $isDue = or (ne (int .replicas) $replicas)
    (ne (include "orlop.unsharded" (get . "orlop.yaml" | fromYaml)) $unsharded)
    (lookup "batch/v1" "Job" $.Release.Namespace $name) -}}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ if $isDue }}post-upgrade,{{ end }}post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 1800
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- merge (include "orlop.layoutLabels" . | fromYaml) .Values.commonLabels | toYaml
            | nindent 8 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "orlop.podDefaults" . | nindent 6 }}
      containers:
        - name: layout
          image: {{ include "orlop.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            # Nodes may be restarting. A change that is only pending has no topology version.
            - |
              apply() {
                while :; do
                  output=$(orlop cluster "$@" --json --timeout 60s 2>&1)
                  echo "$output"
                  case $output in
                    *topology_version*) return ;;
                    *"has keys"*) exit 1 ;;
                  esac
                  sleep 5
                done
              }
              {{- with $unsharded }}
              apply unshard {{ . }}
              {{- end }}
              apply set-replicas {{ $replicas }}
          env:
            - name: ORLOP_URL
              value: {{ include "orlop.scheme" . }}://{{ include "orlop.serviceHost" . }}:7700
            - name: ORLOP_AUTH_TOKEN_FILE
              value: /etc/orlop/secrets/auth-token
            {{- if .Values.tls.enabled }}
            {{- include "orlop.clientTlsEnv" . | nindent 12 }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.backup.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: secrets, mountPath: /etc/orlop/secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          projected:
            defaultMode: 288
            sources:
              {{- include "orlop.secretSource" (list $token "auth-token") | nindent 14 }}
              {{- if .Values.tls.enabled }}
              {{- include "orlop.clientTlsSources" . | nindent 14 }}
              {{- end }}
        - name: tmp
          emptyDir: {}
{{- end }}
