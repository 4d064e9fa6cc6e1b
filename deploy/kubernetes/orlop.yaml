# Generated from deploy/helm/orlop by `npm run generate -- manifests`. Do not edit.
# The namespace and the Secrets must exist: see docs/production.md.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "orlop"
      app.kubernetes.io/instance: "orlop"
      app.kubernetes.io/component: node
  # Egress stays open, because the API server has no address that a chart could know.
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: "orlop"
              app.kubernetes.io/instance: "orlop"
              app.kubernetes.io/component: node
      ports:
        - {port: 7700, protocol: TCP}
        - {port: 7701, protocol: UDP}
    - from:
        - podSelector: {}
      ports:
        - {port: 7700, protocol: TCP}
        - {port: 6379, protocol: TCP}
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: "orlop"
              app.kubernetes.io/instance: "orlop"
              app.kubernetes.io/component: layout
      ports:
        - {port: 7700, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "orlop"
      app.kubernetes.io/instance: "orlop"
      app.kubernetes.io/component: node
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
data:
  # The number of nodes that form a new cluster. It is not in the pod template, so that scaling
  # restarts no node.
  bootstrap-expect: "3"
  # The same goes for the copies of each key in a new cluster.
  replicas: "3"
  orlop.yaml: |
    cluster: orlop
    max-value: 1mb
    memory: 554mb
    quota: 2=256Mi:noeviction
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
rules:
  # Discovery. The names of the slices are generated, so they cannot be listed here.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # Tells a scale-down from a restart.
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [orlop]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orlop
subjects:
  - kind: ServiceAccount
    name: orlop
    namespace: "orlop"
---
apiVersion: v1
kind: Service
metadata:
  name: orlop-headless
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: discovery
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and be reachable while they hand over data.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/component: node
  ports:
    - {name: client, port: 7700, targetPort: client, protocol: TCP}
    - {name: resp, port: 6379, targetPort: resp, protocol: TCP}
    - {name: gossip, port: 7701, targetPort: gossip, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/component: node
  ports:
    - {name: client, port: 7700, targetPort: client, protocol: TCP}
    - {name: resp, port: 6379, targetPort: resp, protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orlop
  namespace: "orlop"
  labels:
    app.kubernetes.io/name: "orlop"
    app.kubernetes.io/instance: "orlop"
    app.kubernetes.io/version: "0.3.0"
spec:
  replicas: 3
  serviceName: orlop-headless
  # No node is ready until the others run, so they cannot start one after another.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: "orlop"
      app.kubernetes.io/instance: "orlop"
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: orlop
        app.kubernetes.io/name: orlop
      annotations:
        checksum/config: 9fe4df1216bb871f6a2902f2dede13f02d9024e413c680bf0345a9ecaff33221
    spec:
      serviceAccountName: orlop
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 600
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: node
              app.kubernetes.io/instance: orlop
              app.kubernetes.io/name: orlop
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: node
              app.kubernetes.io/instance: orlop
              app.kubernetes.io/name: orlop
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: orlop
          image: "orlop:0.3.0"
          imagePullPolicy: IfNotPresent
          args:
            - serve
            - --config=/etc/orlop/config/orlop.yaml
            - --name=$(POD_NAME)
            # Nodes use addresses, so that replication does not wait for DNS caches after a restart.
            # Clients use names, which the certificate covers.
            - --advertise=$(POD_IP)
            - --advertise-client=$(POD_NAME).orlop-headless.orlop.svc.cluster.local
            - --discovery=kubernetes
            - --kubernetes-service=orlop-headless
            - --kubernetes-statefulset=orlop
            - --cluster-key-file=/etc/orlop/secrets/cluster-key
            - --users-file=/etc/orlop/secrets/users.yaml
            - --data-dir=/var/lib/orlop
            - --tls-cert=/etc/orlop/secrets/tls.crt
            - --tls-key=/etc/orlop/secrets/tls.key
            - --resp-port=6379
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: ORLOP_HOST
              value: "0.0.0.0"
            - name: ORLOP_BOOTSTRAP_EXPECT
              valueFrom:
                configMapKeyRef: {name: orlop, key: bootstrap-expect}
            - name: ORLOP_REPLICAS
              valueFrom:
                configMapKeyRef: {name: orlop, key: replicas}
            # Empty, and therefore ignored, where the pod has no such label.
            - name: ORLOP_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - name: ORLOP_THREADS
              valueFrom:
                resourceFieldRef: {resource: requests.cpu, divisor: "1"}
            - name: ORLOP_AUTH_TOKEN_FILE
              value: /etc/orlop/secrets/auth-token
            # For `kubectl exec POD -- orlop …`.
            - name: ORLOP_URL
              value: wss://$(POD_NAME).orlop-headless.orlop.svc.cluster.local:7700
            - name: ORLOP_CLIENT_TLS_CA
              value: /etc/orlop/secrets/ca.crt
          ports:
            - {name: client, containerPort: 7700, protocol: TCP}
            - {name: resp, containerPort: 6379, protocol: TCP}
            - {name: gossip, containerPort: 7701, protocol: UDP}
          livenessProbe:
            httpGet:
              path: /livez
              port: client
              scheme: HTTPS
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 10
          readinessProbe:
            httpGet:
              path: /readyz
              port: client
              scheme: HTTPS
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 10
          startupProbe:
            httpGet:
              path: /livez
              port: client
              scheme: HTTPS
            failureThreshold: 60
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 1
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          # No subPath: the kubelet would not update the files, which a node reloads.
          volumeMounts:
            - {name: config, mountPath: /etc/orlop/config, readOnly: true}
            - {name: secrets, mountPath: /etc/orlop/secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /var/lib/orlop}
      volumes:
        - name: config
          configMap:
            name: orlop
        - name: secrets
          projected:
            # 0440. A node refuses a key file that others can read.
            defaultMode: 288
            sources:
              - secret:
                  name: "orlop-keys"
                  items:
                    - {key: "auth-token", path: auth-token}
              - secret:
                  name: "orlop-keys"
                  items:
                    - {key: "cluster-key", path: cluster-key}
              - secret:
                  name: "orlop-keys"
                  items:
                    - {key: "users.yaml", path: users.yaml}
              - secret:
                  name: "orlop-tls"
                  items:
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
              - secret:
                  name: "orlop-tls"
                  items:
                    - {key: ca.crt, path: ca.crt}
        - name: tmp
          emptyDir: {}
  # Deleting volumes on a scale-down would also delete all of them on a scale to zero.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
