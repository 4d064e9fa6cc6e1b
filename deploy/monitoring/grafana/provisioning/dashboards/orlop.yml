# Makes Grafana load the dashboards from `path`, and reload them when they change.
apiVersion: 1
providers:
  - name: orlop
    type: file
    folder: Orlop
    options:
      path: /etc/grafana/dashboards/orlop
