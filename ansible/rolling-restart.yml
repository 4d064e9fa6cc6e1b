---
# Restarts every node without changing its release or its configuration.
- name: Check every host before the first restart
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

- name: Restart the nodes, one at a time
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Restart the node
      ansible.builtin.import_role:
        name: orlop
        tasks_from: restart
