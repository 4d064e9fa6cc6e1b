# The least values that the chart accepts.
secrets:
  clusterKey: { name: orlop-keys }
  authToken: { name: orlop-keys }
tls:
  secretName: orlop-tls
