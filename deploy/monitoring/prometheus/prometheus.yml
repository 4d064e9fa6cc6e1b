# Scrapes one Orlop cluster and evaluates its alerts; see docs/operating/monitoring.md.
# Paths are relative to this file.
global:
  evaluation_interval: 15s

rule_files:
  - orlop/alerts.yml

scrape_configs:
  # The alerts and dashboards select job="orlop".
  - job_name: orlop
    scrape_interval: 15s
    scrape_timeout: 10s
    file_sd_configs:
      - files: [orlop/targets.yml]
    # orlop user add prometheus --role monitor --users-file FILE > orlop/api-key
    authorization:
      credentials_file: orlop/api-key
    scheme: https
    tls_config:
      ca_file: orlop/ca.pem
      # For nodes with tls-client-auth: required.
      # cert_file: orlop/client.pem
      # key_file: orlop/client.key
