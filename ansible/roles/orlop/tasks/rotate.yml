---
# Every task can be repeated, so an interrupted step is completed by running it again.
- name: Prepare the keys of this step
  ansible.builtin.import_tasks: prepare_users.yml
  vars:
    _orlop_rotation: {user: "{{ orlop_rotate_user }}", step: "{{ orlop_rotate_step }}"}

- name: Check that every node has the new key before any loses the old one
  ansible.builtin.include_tasks: try_key.yml
  vars:
    _orlop_key: new_key
    _orlop_statuses: [200, 403]
    _orlop_retries: 1
    _orlop_failure: does not accept the new key. Run the step "add" first
  when: orlop_rotate_step == 'retire' and _orlop_was_running

- name: Update the users
  ansible.builtin.import_tasks: users.yml
  vars:
    _orlop_validator: /usr/local/bin/orlop

- name: Wait until the change is in effect
  when: not ansible_check_mode
  block:
    # Trying a new key too early would count as a failed login.
    - name: Give the nodes time to reload the file
      ansible.builtin.pause:
        seconds: 2

    - name: Wait until the node accepts the new key
      ansible.builtin.include_tasks: try_key.yml
      vars:
        _orlop_key: new_key
        _orlop_statuses: [200, 403]
        _orlop_failure: does not accept the new key
      when: orlop_rotate_step == 'add' and _orlop_was_running

    - name: Wait until the node refuses the old key
      ansible.builtin.include_tasks: try_key.yml
      vars:
        _orlop_key: old_key
        _orlop_statuses: [401]
        _orlop_failure: does not refuse the old key
      when: orlop_rotate_step == 'retire' and _orlop_was_running and 'old_key' in _orlop_users

- name: Delete the old key from the control machine
  ansible.builtin.include_tasks: prepare_users.yml
  vars:
    _orlop_rotation: {user: "{{ orlop_rotate_user }}", step: forget}
  when: orlop_rotate_step == 'retire' and inventory_hostname == ansible_play_hosts_all[0]

- name: Report the result
  ansible.builtin.debug:
    msg: >-
      {{ 'Move the applications of ' ~ orlop_rotate_user ~ ' to the first of its two keys, '
         ~ 'and then run the step "retire".' if orlop_rotate_step == 'add'
         else orlop_rotate_user ~ ' has one key, the newest.' }}
  when: inventory_hostname == ansible_play_hosts_all[0] and not ansible_check_mode
