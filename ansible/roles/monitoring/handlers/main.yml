---
- name: Reload Prometheus
  ansible.builtin.systemd_service:
    name: prometheus
    state: reloaded
  when: monitoring_manage_services and not ansible_check_mode

- name: Restart Grafana
  ansible.builtin.systemd_service:
    name: grafana-server
    state: restarted
  when: monitoring_manage_services
