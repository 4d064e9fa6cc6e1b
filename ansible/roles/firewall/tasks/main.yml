---
- name: Set up the firewall
  ansible.builtin.include_tasks: rules.yml
  when: firewall_enabled | bool
