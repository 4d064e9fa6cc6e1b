---
# As the first task that connects, this also stops the play if a host is unreachable.
- name: Gather facts
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", distribution, platform, service_mgr, pkg_mgr]

- name: List the host's addresses
  ansible.builtin.command: hostname --all-ip-addresses
  register: _orlop_local_addresses
  changed_when: false
  check_mode: false

- name: Check the variables
  ansible.builtin.assert:
    that: _orlop_problems | length == 0
    fail_msg: "{{ _orlop_problems }}"
    quiet: true
  vars:
    _orlop_problems: "{{ lookup('template', 'problems.j2').splitlines() | map('trim') | select }}"

- name: Read the state of the service
  ansible.builtin.systemd_service:
    name: orlop
  register: _orlop_service
