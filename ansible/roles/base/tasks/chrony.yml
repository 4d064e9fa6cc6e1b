---
# Updating the package lists would fail on a host without network that has the package already.
- name: Look for chrony
  ansible.builtin.stat:
    path: /usr/sbin/chronyd
    get_checksum: false
  register: _base_chronyd

- name: Install chrony
  ansible.builtin.apt:
    name: chrony
    update_cache: true
  when: not _base_chronyd.stat.exists

- name: Start chrony
  ansible.builtin.systemd_service:
    name: chrony
    state: started
    enabled: true
  when: _base_chronyd.stat.exists or not ansible_check_mode
