{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "orlop.nodeLabels" . | nindent 6 }}
  # Egress stays open, because the API server has no address that a chart could know.
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "orlop.nodeLabels" . | nindent 14 }}
      ports:
        - {port: 7700, protocol: TCP}
        - {port: 7701, protocol: UDP}
    {{- /* A rule with an empty `from` would admit every source. */}}
    {{- with .Values.networkPolicy.clients }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        {{- range include "orlop.clientPorts" $ | fromYaml }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - {port: 7700, protocol: TCP}
    {{- end }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "orlop.layoutLabels" . | nindent 14 }}
      ports:
        - {port: 7700, protocol: TCP}
{{- end }}
