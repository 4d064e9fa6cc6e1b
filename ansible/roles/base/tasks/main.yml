---
- name: Check base_open_files
  ansible.builtin.assert:
    that: base_open_files | int >= 1024
    fail_msg: base_open_files must be at least 1024, not {{ base_open_files }}
    quiet: true

- name: Create the user and its group
  ansible.builtin.user:
    name: orlop
    system: true
    home: /nonexistent
    create_home: false
    shell: /usr/sbin/nologin

# The node can write only to its data directory, so it cannot change its code or configuration.
- name: Create the directories
  ansible.builtin.file:
    path: "{{ item.path }}"
    state: directory
    owner: "{{ item.owner | default('root') }}"
    group: "{{ item.group | default('root') }}"
    mode: "{{ item.mode }}"
  loop:
    - {path: /etc/orlop, group: orlop, mode: "0750"}
    - {path: /etc/systemd/system/orlop.service.d, mode: "0755"}
    - {path: "{{ orlop_data_dir }}", owner: orlop, group: orlop, mode: "0700"}
  loop_control:
    label: "{{ item.path }}"

# Services ignore /etc/security/limits.conf.
- name: Set the resource limits of the service
  ansible.builtin.template:
    src: limits.conf.j2
    dest: /etc/systemd/system/orlop.service.d/limits.conf
    mode: "0644"

# Versions are timestamps, and a node whose clock is off by more than max-skew is not ready.
- name: Synchronize the clock
  when: base_time_sync | bool
  block:
    - name: Look for a running time service
      ansible.builtin.command:  # noqa: command-instead-of-module
        cmd: systemctl is-active chrony systemd-timesyncd ntpsec ntp openntpd
      register: _base_time_services
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Run chrony
      ansible.builtin.include_tasks: chrony.yml
      when: "'active' not in _base_time_services.stdout_lines"
