---
# Skipped if the node has stopped, so that an interrupted removal can be run again.
- name: Make the node leave
  when: inventory_hostname == orlop_node and _orlop_was_running
  block:
    - name: Wait until the cluster is ready and in sync
      orlop_wait:
        endpoint: "{{ _orlop_endpoint }}"
        timeout: "{{ orlop_wait_seconds }}"
        migration_timeout: "{{ orlop_migration_seconds }}"
      register: _orlop_cluster

    - name: Check that enough nodes remain for all replicas
      ansible.builtin.assert:
        that: _orlop_cluster.owners | reject('eq', orlop_node) | length >= _orlop_cluster.replicas
        fail_msg: >-
          Without orlop_node {{ orlop_node }}, too few nodes would remain for
          {{ _orlop_cluster.replicas }} replicas. Add a node first.
        quiet: true

    - name: Tell the node to hand over its data
      ansible.builtin.command: /usr/local/bin/orlop cluster leave --timeout 60s
      changed_when: true

- name: Wait until the other nodes have taken over
  orlop_wait:
    endpoint: "{{ _orlop_endpoint }}"
    absent: ["{{ orlop_node }}"]
    timeout: "{{ orlop_wait_seconds }}"
    migration_timeout: "{{ orlop_migration_seconds }}"
  when:
    - inventory_hostname == groups.orlop | reject('eq', orlop_node) | first | default('')
    - not ansible_check_mode

- name: Keep the node from starting again
  when: inventory_hostname == orlop_node
  block:
    # The node decides when its handover is complete. systemd then deletes this directory.
    - name: Wait until the node has exited
      ansible.builtin.wait_for:
        path: /run/orlop
        state: absent
        timeout: "{{ orlop_wait_seconds }}"
        msg: "{{ orlop_node }} is no longer a member, but has not exited"
      when: not ansible_check_mode

    - name: Disable the service
      ansible.builtin.systemd_service:
        name: orlop
        state: stopped
        enabled: false

    - name: Mark the data directory
      ansible.builtin.copy:
        content: |
          This node was removed from its cluster. Empty this directory before adding it again.
        dest: "{{ orlop_data_dir }}/decommissioned"
        mode: "0644"
