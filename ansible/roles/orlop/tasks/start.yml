---
- name: Look for the marker file of a removed node
  ansible.builtin.stat:
    path: "{{ orlop_data_dir }}/decommissioned"
  register: _orlop_marker

- name: Refuse to start a removed node on its outdated data
  ansible.builtin.assert:
    that: not _orlop_marker.stat.exists
    fail_msg: >-
      {{ inventory_hostname }} was removed from the cluster. Delete it from the inventory, or empty
      {{ orlop_data_dir }} to add it again.
    quiet: true

- name: Configure the node
  ansible.builtin.import_tasks: configure.yml

- name: Start the node
  when: not ansible_check_mode
  block:
    # Returns once the node listens, without a majority. "restarted" also ends a crash loop.
    - name: Start the service
      ansible.builtin.systemd_service:
        name: orlop
        state: restarted
        enabled: true
        daemon_reload: true

    # A task of its own, so that every host has started before the first one waits.
    - name: Wait until the cluster is ready and in sync
      orlop_wait:
        endpoint: "{{ _orlop_endpoint }}"
        members: "{{ ansible_play_hosts_all }}"
        timeout: "{{ orlop_wait_seconds }}"
        migration_timeout: "{{ orlop_migration_seconds }}"
