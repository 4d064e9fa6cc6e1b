---
# Moves the data of a running node to the others, and stops it: -e orlop_node=NAME.
- name: Remove a node
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    _orlop_departed: ["{{ orlop_node }}"]
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

    - name: Decommission the node
      ansible.builtin.import_role:
        name: orlop
        tasks_from: remove

    - name: Remove the node from the seed lists
      ansible.builtin.import_role:
        name: orlop
        tasks_from: seeds
      when: inventory_hostname != orlop_node

    - name: Remove the node from the firewalls
      ansible.builtin.import_role:
        name: firewall
      when: inventory_hostname != orlop_node
