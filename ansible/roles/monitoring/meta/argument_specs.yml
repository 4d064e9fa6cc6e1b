---
argument_specs:
  main:
    short_description: Installs the scrape configuration, alert rules and dashboards of a cluster
    options:
      monitoring_user: {type: str}
      monitoring_tls_cert_file: {type: str}
      monitoring_tls_key_file: {type: str}
      monitoring_runbook_url: {type: str}
      monitoring_manage_services: {type: bool}
      monitoring_prometheus_dir: {type: str}
      monitoring_prometheus_group: {type: str}
      monitoring_prometheus_url: {type: str}
      monitoring_grafana_dir: {type: str}
