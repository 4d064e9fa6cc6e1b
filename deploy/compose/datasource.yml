# The data source of ../monitoring/grafana, at the address that Prometheus has in compose.yaml.
apiVersion: 1
datasources:
  - name: Orlop Prometheus
    uid: orlop-prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    jsonData:
      # The scrape interval, from which Grafana derives the window of each rate.
      timeInterval: 15s
