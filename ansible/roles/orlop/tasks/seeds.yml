---
- name: Write the seed list
  ansible.builtin.template:
    src: seeds.j2
    dest: /etc/orlop/seeds
    mode: "0644"
