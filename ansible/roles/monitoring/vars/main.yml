---
_monitoring_source: "{{ role_path }}/../../../deploy/monitoring"

# These hosts need not be in the group orlop, so the cluster's variables come from one of its
# nodes. hostvars lacks the defaults of roles.
_monitoring_node: "{{ hostvars[groups.orlop[0]] }}"
_monitoring_defaults: "{{ lookup('file', role_path ~ '/../orlop/defaults/main.yml') | from_yaml }}"
_monitoring_cluster: >-
  {{ _monitoring_node.orlop_cluster_name | default(_monitoring_defaults.orlop_cluster_name) }}
_monitoring_tls_mode: >-
  {{ _monitoring_node.orlop_tls_mode | default(_monitoring_defaults.orlop_tls_mode) }}
_monitoring_secrets_dir: >-
  {{ _monitoring_node.orlop_secrets_dir | default(_monitoring_node.inventory_dir ~ '/.secrets') }}
_monitoring_account: "{{ _monitoring_node.orlop_users[monitoring_user] | default({}) }}"
_monitoring_has_tls: "{{ _monitoring_tls_mode != 'plaintext' }}"
_monitoring_has_client_cert: >-
  {{ _monitoring_node.orlop_tls_client_auth | default('') == 'required' }}

# The files to install in _monitoring_cluster_dir, with their paths on the control machine.
_monitoring_credential_files:
  api-key: >-
    {{ '' if 'api_keys' in _monitoring_account
       else _monitoring_secrets_dir ~ '/api-keys/' ~ monitoring_user }}
  ca.pem: >-
    {{ {'generated': _monitoring_secrets_dir ~ '/ca.pem', 'plaintext': ''}[_monitoring_tls_mode]
       | default(_monitoring_node.orlop_tls_ca_file) }}
  client.pem: "{{ monitoring_tls_cert_file if _monitoring_has_client_cert else '' }}"
  client.key: "{{ monitoring_tls_key_file if _monitoring_has_client_cert else '' }}"

# The rules serve all clusters. Everything else is separate for each.
_monitoring_rules_path: "{{ monitoring_prometheus_dir }}/orlop/alerts.yml"
_monitoring_cluster_dir: "{{ monitoring_prometheus_dir }}/orlop/{{ _monitoring_cluster }}"
_monitoring_config_path: "{{ monitoring_prometheus_dir }}/prometheus.yml"
_monitoring_dashboards_dir: "{{ monitoring_grafana_dir }}/dashboards/orlop"
