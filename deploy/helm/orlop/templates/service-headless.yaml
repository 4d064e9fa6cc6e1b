apiVersion: v1
kind: Service
metadata:
  name: {{ include "orlop.headless" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
    app.kubernetes.io/component: discovery
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and be reachable while they hand over data.
  publishNotReadyAddresses: true
  selector:
    {{- include "orlop.nodeLabels" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "orlop.clientPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}, protocol: TCP}
    {{- end }}
    - {name: gossip, port: 7701, targetPort: gossip, protocol: UDP}
