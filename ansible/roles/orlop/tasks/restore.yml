---
- name: Check orlop_backup_file
  ansible.builtin.assert:
    that: orlop_backup_file is file
    fail_msg: orlop_backup_file {{ orlop_backup_file }} is not a file on the control machine
    quiet: true

- name: Wait until the cluster is ready and in sync
  orlop_wait:
    endpoint: "{{ _orlop_endpoint }}"
    timeout: "{{ orlop_wait_seconds }}"
    migration_timeout: "{{ orlop_migration_seconds }}"

- name: Restore the backup
  when: not ansible_check_mode
  block:
    - name: Create a private staging directory
      ansible.builtin.tempfile:
        state: directory
        path: /var/tmp
        prefix: orlop-restore.
      register: _orlop_staging

    - name: Copy the backup to the node
      ansible.builtin.copy:
        src: "{{ orlop_backup_file }}"
        dest: "{{ _orlop_staging.path }}/backup"
        mode: "0600"
        decrypt: false
      diff: false

    - name: Verify the backup and send its items to their owners
      ansible.builtin.command:
        argv: >-
          {{ ['/usr/local/bin/orlop', 'restore', _orlop_staging.path ~ '/backup', '--json',
              '--timeout', '60s'] + _orlop_data_key_flags
             + (['--merge'] if orlop_restore_merge | bool else [])
             + (['--overwrite-strong'] if orlop_restore_overwrite_strong | bool else []) }}
      register: _orlop_restore
      changed_when: true
      # The next task explains the exit code 1.
      failed_when: _orlop_restore.rc not in [0, 1]

    - name: Check that nothing was left out
      ansible.builtin.assert:
        that: _orlop_restore.rc == 0
        success_msg: "{{ _orlop_restore.stdout }}"
        fail_msg: "The restore is incomplete: {{ _orlop_restore.stderr }}"

    - name: Wait until the replicas are in sync
      orlop_wait:
        endpoint: "{{ _orlop_endpoint }}"
        timeout: "{{ orlop_wait_seconds }}"
        migration_timeout: "{{ orlop_migration_seconds }}"
  always:
    - name: Delete the staging directory
      ansible.builtin.file:
        path: "{{ _orlop_staging.path }}"
        state: absent
      when: _orlop_staging.path is defined
