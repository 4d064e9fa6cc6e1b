# The values of the quick start in docs/deployment/kubernetes.md, and of deploy/kubernetes.
secrets:
  clusterKey: {name: orlop-keys}
  authToken: {name: orlop-keys}
tls:
  secretName: orlop-tls
