---
# Restores a file on the control machine into the running cluster: -e orlop_backup_file=PATH.
- name: Restore a backup
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

    - name: Restore the backup through one node
      ansible.builtin.import_role:
        name: orlop
        tasks_from: restore
      when: inventory_hostname == ansible_play_hosts_all[0]
