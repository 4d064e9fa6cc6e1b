{{- if .Values.rbac.create -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
rules:
  # Discovery. The names of the slices are generated, so they cannot be listed here.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # Tells a scale-down from a restart.
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "orlop.fullname" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "orlop.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "orlop.serviceAccount" . }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
