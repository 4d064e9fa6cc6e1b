apiVersion: v1
kind: Service
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "orlop.nodeLabels" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "orlop.clientPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}, protocol: TCP}
    {{- end }}
