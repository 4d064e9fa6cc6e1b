---
- name: Set up the data device
  ansible.builtin.include_tasks: device.yml
  when: disk_device | length > 0
