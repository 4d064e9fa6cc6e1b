---
# Replaces a user's API key in two runs, between which its applications change to the new key:
#   -e orlop_rotate_user=NAME -e orlop_rotate_step=add      every node also accepts a new key
#   -e orlop_rotate_user=NAME -e orlop_rotate_step=retire   every node refuses the old key
- name: Rotate an API key
  hosts: orlop
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the variables and the hosts
      ansible.builtin.import_role:
        name: orlop
        tasks_from: preflight

    - name: Run one step of the rotation
      ansible.builtin.import_role:
        name: orlop
        tasks_from: rotate
