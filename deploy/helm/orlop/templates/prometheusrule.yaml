{{- if .Values.prometheusRule.enabled -}}
{{- $runbook := "docs/operating/runbook.md" -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- mergeOverwrite (include "orlop.labels" . | fromYaml) .Values.prometheusRule.labels
        | toYaml | nindent 4 }}
spec:
  {{- .Files.Get "files/alerts.yml" | replace $runbook (.Values.prometheusRule.runbookUrl
      | default $runbook) | fromYaml | toYaml | nindent 2 }}
{{- end }}
