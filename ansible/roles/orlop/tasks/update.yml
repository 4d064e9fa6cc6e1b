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

- name: Say which listener the node runs
  when: not ansible_check_mode
  block:
    - name: Ask the node for its listener
      ansible.builtin.command: /usr/local/bin/orlop stats --json --timeout 60s
      register: _orlop_stats
      changed_when: false
      failed_when: false

    - name: Report the listener
      vars:
        _orlop_listener: "{{ (_orlop_stats.stdout | from_json).settings.listener }}"
      ansible.builtin.debug:
        msg: >-
          {{ inventory_hostname }} runs the {{ _orlop_listener }} listener.
          {{ '' if _orlop_listener == 'native' else 'See docs/operating/install.md#listeners' }}
      when: _orlop_stats.rc == 0
