---
# Nodes ignore these two settings after the bootstrap. This precedes the restarts, so that a refusal
# changes no file, and added copies are in place before a node stops.
- name: Change the layout of a running cluster
  when:
    - inventory_hostname == ansible_play_hosts | first
    - "'replicas' in orlop_settings or 'unsharded-databases' in orlop_settings"
  vars:
    _orlop_layout: "{{ _orlop_layout_status.stdout | default('{}', true) | from_json }}"
    _orlop_factor: "{{ _orlop_layout.replication.factor | default(0) }}"
    _orlop_unsharded: "{{ orlop_settings['unsharded-databases'] | default('') | string | lower }}"
    _orlop_to_unshard: >-
      {{ (range(16) if 'all' in _orlop_unsharded | string
          else _orlop_unsharded | string | regex_findall('[0-9]+'))
         | map('int') | list
         | difference(_orlop_layout.partitioning.unsharded_databases | default([])
                      | map(attribute='database') | list) }}
  block:
    # An unhealthy cluster must not stop a run that may repair it.
    - name: Read the layout
      ansible.builtin.command: /usr/local/bin/orlop cluster status --json --timeout 60s
      register: _orlop_layout_status
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Make empty databases unsharded
      ansible.builtin.command: >-
        /usr/local/bin/orlop cluster unshard {{ _orlop_to_unshard | join(',') }} --timeout 60s
      changed_when: true
      when: _orlop_factor | int > 0 and _orlop_to_unshard | length > 0

    - name: Change the number of copies
      when:
        - _orlop_factor | int > 0
        - orlop_settings.replicas | default(_orlop_factor) | int != _orlop_factor | int
        - not ansible_check_mode
      block:
        - name: Start the migration
          ansible.builtin.command: >-
            /usr/local/bin/orlop cluster set-replicas {{ orlop_settings.replicas }} --timeout 60s
          changed_when: true

        - name: Wait for the migration
          orlop_wait:
            endpoint: "{{ _orlop_endpoint }}"
            timeout: "{{ orlop_wait_seconds }}"
            migration_timeout: "{{ orlop_migration_seconds }}"
