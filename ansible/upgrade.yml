---
# Moves the cluster to orlop_package, and stops at the first node that fails.
# Nodes can be rolled back until raise-version.yml has run.
- name: Unpack the release beside the running one
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

    - name: Install Orlop
      ansible.builtin.import_role:
        name: orlop

- name: Apply changes to running nodes, one at a time
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Update the node
      ansible.builtin.import_role:
        name: orlop
        tasks_from: update
