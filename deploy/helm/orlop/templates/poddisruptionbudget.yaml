{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ int .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "orlop.nodeLabels" . | nindent 6 }}
{{- end }}
