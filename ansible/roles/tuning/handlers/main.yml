---
- name: Apply the kernel settings
  ansible.builtin.command: "{{ item }}"
  loop:
    - sysctl --load /etc/sysctl.d/60-orlop.conf
    - systemd-tmpfiles --create /etc/tmpfiles.d/orlop.conf
    - udevadm control --reload
    - udevadm trigger --subsystem-match=block --action=change
  changed_when: true
  when: tuning_apply_now | bool
