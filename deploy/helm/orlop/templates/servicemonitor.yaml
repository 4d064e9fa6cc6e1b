{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- mergeOverwrite (include "orlop.labels" . | fromYaml) .Values.serviceMonitor.labels
        | toYaml | nindent 4 }}
spec:
  # The headless Service, so that each node is scraped once.
  selector:
    matchLabels:
      {{- include "orlop.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: discovery
  endpoints:
    - port: client
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials:
          {{- toYaml .Values.serviceMonitor.tokenSecret | nindent 10 }}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ include "orlop.serviceHost" . }}
        ca:
          secret: {name: {{ .Values.tls.secretName | quote }}, key: ca.crt}
        {{- if eq .Values.tls.clientAuth "required" }}
        cert:
          secret: {name: {{ .Values.tls.clientSecretName | quote }}, key: tls.crt}
        keySecret: {name: {{ .Values.tls.clientSecretName | quote }}, key: tls.key}
        {{- end }}
      {{- end }}
      # The labels that the alerts and dashboards need.
      relabelings:
        - {action: replace, targetLabel: job, replacement: orlop}
        - {action: replace, targetLabel: cluster, replacement: {{ .Release.Namespace }}/{{ include
            "orlop.fullname" . }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
