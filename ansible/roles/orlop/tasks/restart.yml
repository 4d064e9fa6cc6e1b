---
# The configuration names other files, such as keys, which may have changed since it was checked.
- name: Check that the node would start
  ansible.builtin.command:
    cmd: runuser -u orlop -- /usr/local/bin/orlop config --check --config /etc/orlop/orlop.yaml
  changed_when: false

# Stopping a node while another is down or recovering could take a quorum away.
- name: Wait until every member is ready and in sync
  orlop_wait:
    endpoint: "{{ _orlop_endpoint }}"
    timeout: "{{ orlop_wait_seconds }}"
    migration_timeout: "{{ orlop_migration_seconds }}"

- name: Restart the service
  ansible.builtin.systemd_service:
    name: orlop
    state: restarted
    daemon_reload: true

- name: Wait until the node is ready and in sync
  orlop_wait:
    endpoint: "{{ _orlop_endpoint }}"
    members: ["{{ inventory_hostname }}"]
    timeout: "{{ orlop_wait_seconds }}"
    migration_timeout: "{{ orlop_migration_seconds }}"
