---
argument_specs:
  main:
    short_description: Installs the scrape configuration, alert rules and dashboards of a cluster
    options:
      monitoring_user:
        description: The user in `orlop_users` whose newest API key Prometheus sends.
        type: str
      monitoring_tls_cert_file:
        description: >-
          The client certificate on the control machine, if one is required. By default
          `clients/USER.pem` in `orlop_secrets_dir`.
        type: str
      monitoring_tls_key_file:
        description: Its private key. By default `clients/USER.key` there.
        type: str
      monitoring_runbook_url:
        description: The address of the runbook in each alert's link.
        type: str
      monitoring_manage_services:
        description: >-
          Install, start and reload Prometheus, and restart Grafana. Otherwise the role only writes
          files, and needs `promtool`.
        type: bool
      monitoring_prometheus_dir:
        description: The directory of `prometheus.yml`.
        type: str
      monitoring_prometheus_group:
        description: The group that may read the credentials.
        type: str
      monitoring_prometheus_listen_address:
        description: The address of a Prometheus that the role installs. It has no authentication.
        type: str
      monitoring_prometheus_url:
        description: The address at which Grafana reaches Prometheus.
        type: str
      monitoring_grafana_dir:
        description: The directory that contains Grafana's `provisioning`.
        type: str
