---
- name: Read the users of the running node
  ansible.builtin.command: cat /etc/orlop/users.yaml
  register: _orlop_installed_users
  changed_when: false
  failed_when: false
  check_mode: false
  no_log: true
  when: _orlop_was_running

# One host at a time, so that only the first generates a key.
- name: Generate and hash the API keys
  orlop_users:
    directory: "{{ orlop_secrets_dir }}"
    users: "{{ orlop_users }}"
    installed: "{{ _orlop_installed_users.stdout | default('') }}"
    rotate: "{{ _orlop_rotation | default({}) }}"
  register: _orlop_users
  throttle: 1
  no_log: true

- name: Check the users
  ansible.builtin.assert:
    that: _orlop_users.problem == ''
    fail_msg: "{{ _orlop_users.problem }}"
    quiet: true
