{{- if .Values.backup.enabled -}}
{{- $backup := .Values.backup -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "orlop.fullname" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  timeZone: {{ $backup.timeZone | quote }}
  suspend: {{ eq (int .Values.replicaCount) 0 }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ int $backup.activeDeadlineSeconds }}
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- merge (include "orlop.backupLabels" . | fromYaml) .Values.commonLabels | toYaml
                | nindent 12 }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          {{- include "orlop.podDefaults" . | nindent 10 }}
          containers:
            - name: backup
              image: {{ include "orlop.image" . | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command:
                - sh
                - -ec
                # Old files, and the remains of killed jobs, are deleted only after a success.
                - |
                  mkdir -p "$BACKUP_DIR"
                  cd "$BACKUP_DIR"
                  orlop backup "$(date -u +%Y%m%dT%H%M%SZ).orlop" --cluster --timeout 60s
                  {{- if .Values.secrets.dataKey.name }} --data-key-file /etc/orlop/secrets/data-key
                  {{- end }}
                  ls ????????T??????Z.orlop | head -n -{{ int $backup.keep }} | xargs rm -f
                  find . -name '*.orlop.*.part' -mtime +0 -delete
              env:
                - name: BACKUP_DIR
                  value: /backups/{{ include "orlop.fullname" . }}
                - name: ORLOP_URL
                  value: {{ include "orlop.scheme" . }}://{{ include "orlop.serviceHost" . }}:7700
                - name: ORLOP_AUTH_TOKEN_FILE
                  value: /etc/orlop/secrets/auth-token
                {{- if .Values.tls.enabled }}
                {{- include "orlop.clientTlsEnv" . | nindent 16 }}
                {{- end }}
              terminationMessagePolicy: FallbackToLogsOnError
              resources:
                {{- toYaml $backup.resources | nindent 16 }}
              securityContext:
                {{- toYaml .Values.securityContext | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secrets, mountPath: /etc/orlop/secrets, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $backup.existingClaim | quote }}
            - name: secrets
              projected:
                defaultMode: 288
                sources:
                  {{- $token := empty $backup.tokenSecret.name
                      | ternary .Values.secrets.authToken $backup.tokenSecret }}
                  {{- include "orlop.secretSource" (list $token "auth-token") | nindent 18 }}
                  {{- if .Values.secrets.dataKey.name }}
                  {{- include "orlop.secretSource" (list .Values.secrets.dataKey "data-key")
                      | nindent 18 }}
                  {{- end }}
                  {{- if .Values.tls.enabled }}
                  {{- include "orlop.clientTlsSources" . | nindent 18 }}
                  {{- end }}
            - name: tmp
              emptyDir: {}
{{- end }}
