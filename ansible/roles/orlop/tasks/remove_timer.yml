---
# Release 0.2.0 took backups with a timer on one host.
- name: Look for a backup timer
  ansible.builtin.stat:
    path: /etc/systemd/system/orlop-backup.timer
  register: _orlop_timer

- name: Stop the timer
  ansible.builtin.systemd_service:
    name: orlop-backup.timer
    state: stopped
    enabled: false
  when: _orlop_timer.stat.exists

# The backups stay. The timer goes last, so that an interrupted run is finished by the next.
- name: Remove the backup script and units
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop:
    - /usr/local/bin/orlop-backup
    - /etc/systemd/system/orlop-backup.service
    - /etc/systemd/system/orlop-backup.timer
  when: _orlop_timer.stat.exists
