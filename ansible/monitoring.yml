---
# Makes Prometheus scrape the cluster, and installs the alert rules and the dashboards.
- name: Set up monitoring
  hosts: monitoring
  become: true
  gather_facts: false
  # Or a failed task would leave new rules on disk that no later run loads.
  force_handlers: true
  tasks:
    - name: Configure Prometheus and Grafana
      ansible.builtin.import_role:
        name: monitoring
