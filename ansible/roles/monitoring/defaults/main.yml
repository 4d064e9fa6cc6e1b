---
# docs/reference/ansible.md describes every variable.
monitoring_user: prometheus
monitoring_tls_cert_file: "{{ _monitoring_secrets_dir }}/clients/{{ monitoring_user }}.pem"
monitoring_tls_key_file: "{{ _monitoring_secrets_dir }}/clients/{{ monitoring_user }}.key"
monitoring_runbook_url: docs/operating/runbook.md
monitoring_manage_services: true
monitoring_prometheus_dir: /etc/prometheus
monitoring_prometheus_group: prometheus
monitoring_prometheus_listen_address: 127.0.0.1:9090
monitoring_prometheus_url: http://localhost:9090
monitoring_grafana_dir: /etc/grafana
