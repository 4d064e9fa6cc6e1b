# An example, with one entry for each node. `instance` must be the node's name.
- targets: ["10.0.0.1:7700"]
  labels: {cluster: orlop, instance: cache-1}
- targets: ["10.0.0.2:7700"]
  labels: {cluster: orlop, instance: cache-2}
- targets: ["10.0.0.3:7700"]
  labels: {cluster: orlop, instance: cache-3}
