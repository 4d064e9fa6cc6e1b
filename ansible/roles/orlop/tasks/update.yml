---
- name: Update a running node
  when: _orlop_was_running
  block:
    - name: Configure the node
      ansible.builtin.import_tasks: configure.yml

    # Unlike a handler, this also notices changes that an interrupted run left unapplied.
    - name: Compare the files with those that the node started with
      ansible.builtin.command: sha256sum --check --quiet /run/orlop/started-with
      register: _orlop_comparison
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Restart the node to apply the changes
      ansible.builtin.include_tasks: restart.yml
      when: _orlop_comparison.rc != 0

- name: Remove the backup timer of an earlier release
  ansible.builtin.import_tasks: remove_timer.yml
