# Scrapes the nodes of compose.yaml. For other clusters, start from ../monitoring/prometheus.
global:
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: orlop
    scrape_interval: 15s
    authorization:
      credentials_file: /run/orlop/api-key
    static_configs:
      - targets: ["orlop-1:7700"]
        labels: {cluster: orlop, instance: orlop-1}
      - targets: ["orlop-2:7710"]
        labels: {cluster: orlop, instance: orlop-2}
      - targets: ["orlop-3:7720"]
        labels: {cluster: orlop, instance: orlop-3}
