apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
data:
  # The number of nodes that form a new cluster. It is not in the pod template, so that scaling
  # restarts no node.
  bootstrap-expect: {{ .Values.replicaCount | default (max 3 .Values.replicationFactor) | min 64
      | quote }}
  # The same goes for the copies of each key in a new cluster.
  replicas: {{ int .Values.replicationFactor | quote }}
  orlop.yaml: |
    {{- include "orlop.config" . | nindent 4 }}
