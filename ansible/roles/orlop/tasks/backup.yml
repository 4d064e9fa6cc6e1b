---
- name: Check that no backup would be overwritten
  ansible.builtin.assert:
    that: orlop_backup_file is not exists and orlop_backup_file | dirname is directory
    fail_msg: orlop_backup_file {{ orlop_backup_file }} must be a new file in an existing directory
    quiet: true

- name: Take the backup
  when: not ansible_check_mode
  vars:
    _orlop_staged: "{{ _orlop_staging.path }}/{{ orlop_backup_file | basename }}"
  block:
    # The SSH user owns the file: with become, fetch would read all of it into memory.
    - name: Create a private staging directory
      become: false
      ansible.builtin.tempfile:
        state: directory
        path: /var/tmp
        prefix: orlop-backup.
      register: _orlop_staging

    - name: Write all keys of the cluster to one file
      ansible.builtin.command:
        argv: >-
          {{ ['/usr/local/bin/orlop', 'backup', '--cluster', _orlop_staged, '--json',
              '--timeout', '60s'] + _orlop_data_key_flags }}
      register: _orlop_backup
      changed_when: true

    - name: Give the file to the SSH user
      ansible.builtin.file:
        path: "{{ _orlop_staged }}"
        owner: "{{ _orlop_staging.uid }}"
        mode: "0600"

    - name: Fetch the file and compare its checksum
      become: false
      ansible.builtin.fetch:
        src: "{{ _orlop_staged }}"
        dest: "{{ orlop_backup_file }}.part"
        flat: true

    - name: Finish the file on the control machine
      delegate_to: localhost
      vars:
        ansible_become: false
      block:
        - name: Make the file private
          ansible.builtin.file:
            path: "{{ orlop_backup_file }}.part"
            mode: "0600"

        - name: Give the file its name
          ansible.builtin.command:
            argv: [mv, "{{ orlop_backup_file }}.part", "{{ orlop_backup_file }}"]
          changed_when: true

    - name: Report the backup
      ansible.builtin.debug:
        msg: "{{ (_orlop_backup.stdout | from_json)['items'] }} items in {{ orlop_backup_file }}"
  always:
    - name: Delete the staging directory
      ansible.builtin.file:
        path: "{{ _orlop_staging.path }}"
        state: absent
      when: _orlop_staging.path is defined
