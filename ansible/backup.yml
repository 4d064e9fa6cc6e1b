---
# Writes all keys of the cluster to one file on the control machine: -e orlop_backup_file=PATH.
- name: Back up the cluster
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

    - name: Take the backup through one node
      ansible.builtin.import_role:
        name: orlop
        tasks_from: backup
      when: inventory_hostname == ansible_play_hosts_all[0]
