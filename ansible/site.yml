---
# Takes empty hosts to a running cluster, and applies later changes without downtime.
- name: Prepare the hosts and start the nodes that are not running
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight
      tags: [always]

    - name: Mount the data device
      ansible.builtin.import_role:
        name: disk
      tags: [disk]

    - name: Prepare the operating system
      ansible.builtin.import_role:
        name: base
      tags: [base]

    - name: Tune the kernel
      ansible.builtin.import_role:
        name: tuning
      tags: [tuning]

    - name: Set up the firewall
      ansible.builtin.import_role:
        name: firewall
      tags: [firewall]

    - name: Install Orlop
      ansible.builtin.import_role:
        name: orlop
      tags: [orlop]

    - name: Apply the copies and the unsharded databases
      ansible.builtin.import_role:
        name: orlop
        tasks_from: layout
      tags: [orlop]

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
      tags: [orlop]
