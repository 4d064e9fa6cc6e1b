---
# Adds a host of the inventory to the running cluster: -e orlop_node=NAME. No other node restarts.
- name: Add a node
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

    - name: Check that the node can be added
      ansible.builtin.import_role:
        name: orlop
        tasks_from: before_add

    - name: Mount the data device
      ansible.builtin.import_role:
        name: disk
      when: inventory_hostname == orlop_node

    - name: Prepare the operating system
      ansible.builtin.import_role:
        name: base
      when: inventory_hostname == orlop_node

    - name: Tune the kernel
      ansible.builtin.import_role:
        name: tuning
      when: inventory_hostname == orlop_node

    - name: Admit the node to every firewall
      ansible.builtin.import_role:
        name: firewall

    - name: Add the node to the seed lists
      ansible.builtin.import_role:
        name: orlop
        tasks_from: seeds
      when: inventory_hostname != orlop_node

    - name: Install Orlop and wait for the migration
      ansible.builtin.import_role:
        name: orlop
      when: inventory_hostname == orlop_node
