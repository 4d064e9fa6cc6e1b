{{- include "orlop.validate" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "orlop.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "orlop.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ include "orlop.headless" . }}
  # No node is ready until the others run, so they cannot start one after another.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  updateStrategy:
    {{- toYaml .Values.updateStrategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "orlop.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "orlop.nodeLabels" . | fromYaml) .Values.podLabels
            .Values.commonLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include "orlop.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "orlop.serviceAccount" . }}
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- include "orlop.podDefaults" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- $selector := dict "matchLabels" (include "orlop.nodeLabels" $ | fromYaml) }}
        {{- list (set (deepCopy .) "labelSelector" (.labelSelector | default $selector)) | toYaml
            | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- $initContainers := .Values.initContainers | default list }}
      {{- if and .Values.backup.enabled .Values.backup.existingClaim }}
      {{- $initContainers = append $initContainers (include "orlop.backupFolderContainer" .
          | fromYaml) }}
      {{- end }}
      {{- with $initContainers }}
      initContainers:
        {{- range . }}
        {{- $context := .securityContext | default $.Values.securityContext }}
        {{- list (set (deepCopy .) "securityContext" $context) | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: orlop
          image: {{ include "orlop.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            - --config=/etc/orlop/config/orlop.yaml
            - --name=$(POD_NAME)
            # Nodes use addresses, so that replication does not wait for DNS caches after a restart.
            # Clients use names, which the certificate covers.
            - --advertise=$(POD_IP)
            - --advertise-client=$(POD_NAME).{{ include "orlop.podDomain" . }}
            - --discovery=kubernetes
            - --kubernetes-service={{ include "orlop.headless" . }}
            - --kubernetes-statefulset={{ include "orlop.fullname" . }}
            - --cluster-key-file=/etc/orlop/secrets/cluster-key
            {{- if .Values.secrets.remoteKeys.name }}
            - --remote-key-file=/etc/orlop/secrets/remote-keys
            {{- end }}
            {{- if .Values.secrets.users.name }}
            - --users-file=/etc/orlop/secrets/users.yaml
            {{- end }}
            {{- if .Values.persistence.enabled }}
            - --data-dir=/var/lib/orlop
            {{- else }}
            - --keep-state=false
            {{- end }}
            {{- if .Values.secrets.dataKey.name }}
            - --data-key-file=/etc/orlop/secrets/data-key
            {{- end }}
            {{- if .Values.tls.enabled }}
            - --tls-cert=/etc/orlop/secrets/tls.crt
            - --tls-key=/etc/orlop/secrets/tls.key
            {{- else }}
            - --allow-plaintext
            {{- end }}
            {{- if ne .Values.tls.clientAuth "none" }}
            - --tls-client-auth={{ .Values.tls.clientAuth }}
            - --tls-ca=/etc/orlop/secrets/ca.crt
            {{- end }}
            {{- range $name, $port := omit (include "orlop.clientPorts" . | fromYaml) "client" }}
            - --{{ $name }}-port={{ $port }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: ORLOP_HOST
              value: {{ .Values.listenAddress | quote }}
            - name: ORLOP_BOOTSTRAP_EXPECT
              valueFrom:
                configMapKeyRef: {name: {{ include "orlop.fullname" . }}, key: bootstrap-expect}
            - name: ORLOP_REPLICAS
              valueFrom:
                configMapKeyRef: {name: {{ include "orlop.fullname" . }}, key: replicas}
            # Empty, and therefore ignored, where the pod has no such label.
            - name: ORLOP_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- if and (dig "requests" "cpu" "" .Values.resources) (not
                (hasKey .Values.config "threads")) }}
            - name: ORLOP_THREADS
              valueFrom:
                resourceFieldRef: {resource: requests.cpu, divisor: "1"}
            {{- end }}
            {{- if .Values.secrets.authToken.name }}
            - name: ORLOP_AUTH_TOKEN_FILE
              value: /etc/orlop/secrets/auth-token
            {{- end }}
            # For `kubectl exec POD -- orlop …`.
            - name: ORLOP_URL
              value: {{ include "orlop.scheme" . }}://$(POD_NAME).{{ include "orlop.podDomain"
                  . }}:7700
            {{- if .Values.tls.enabled }}
            {{- include "orlop.clientTlsEnv" . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if and .Values.backup.enabled .Values.backup.s3SecretName }}
          envFrom:
            - secretRef: {name: {{ .Values.backup.s3SecretName | quote }}}
          {{- end }}
          ports:
            {{- range $name, $port := include "orlop.clientPorts" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}, protocol: TCP}
            {{- end }}
            - {name: gossip, containerPort: 7701, protocol: UDP}
          {{- range $probe, $path := dict "startupProbe" "/livez" "livenessProbe" "/livez"
              "readinessProbe" "/readyz" }}
          {{ $probe }}:
            {{- include "orlop.probe" (list $ $path) | nindent 12 }}
            {{- with get $.Values $probe }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          {{- with .Values.preStopSleepSeconds }}
          lifecycle:
            preStop:
              sleep: {seconds: {{ int . }}}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          # No subPath: the kubelet would not update the files, which a node reloads.
          volumeMounts:
            - {name: config, mountPath: /etc/orlop/config, readOnly: true}
            - {name: secrets, mountPath: /etc/orlop/secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.persistence.enabled }}
            - {name: data, mountPath: /var/lib/orlop}
            {{- end }}
            {{- if and .Values.backup.enabled .Values.backup.existingClaim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "orlop.fullname" . }}
        - name: secrets
          projected:
            # 0440. A node refuses a key file that others can read.
            defaultMode: 288
            sources:
              {{- range $secret, $path := dict "clusterKey" "cluster-key" "authToken" "auth-token"
                  "users" "users.yaml" "dataKey" "data-key" "remoteKeys" "remote-keys" }}
              {{- if (get $.Values.secrets $secret).name }}
              {{- include "orlop.secretSource" (list (get $.Values.secrets $secret) $path)
                  | nindent 14 }}
              {{- end }}
              {{- end }}
              {{- if .Values.tls.enabled }}
              - secret:
                  name: {{ .Values.tls.secretName | quote }}
                  items:
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
              {{- include "orlop.clientTlsSources" . | nindent 14 }}
              {{- end }}
        - name: tmp
          emptyDir: {}
        {{- if and .Values.backup.enabled .Values.backup.existingClaim }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ .Values.backup.existingClaim | quote }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  # Deleting volumes on a scale-down would also delete all of them on a scale to zero.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
