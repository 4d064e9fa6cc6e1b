# Optional: the dashboards work with any Prometheus data source that has the metrics.
apiVersion: 1
datasources:
  - name: Orlop Prometheus
    uid: orlop-prometheus
    type: prometheus
    access: proxy
    url: http://localhost:9090
    jsonData:
      # The scrape interval, from which Grafana derives the window of each rate.
      timeInterval: 15s
