---
- name: Check the user
  ansible.builtin.assert:
    that:
      - "'monitor' in _monitoring_account.roles | default([])"
      - not _monitoring_account.disabled | default(false)
      - _monitoring_account.api_keys | default(['generated']) | length > 0
    fail_msg: >-
      monitoring_user {{ monitoring_user }} must be an enabled user of orlop_users, with the role
      monitor and an API key
    quiet: true

- name: Check that the credentials exist
  ansible.builtin.assert:
    that: item is file
    fail_msg: >-
      {{ item }} is missing. Run site.yml first. For a client certificate, list
      {{ monitoring_user }} in orlop_tls_clients, or set monitoring_tls_cert_file and
      monitoring_tls_key_file.
    quiet: true
  loop: "{{ _monitoring_credential_files.values() | select }}"

- name: Configure Prometheus
  ansible.builtin.import_tasks: prometheus.yml

- name: Configure Grafana
  ansible.builtin.import_tasks: grafana.yml
