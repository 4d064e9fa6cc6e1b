---
- name: Tune the kernel
  when: tuning_enabled | bool
  block:
    - name: Write the settings that apply at boot
      ansible.builtin.template:
        src: "{{ item.src }}"
        dest: "{{ item.dest }}"
        mode: "0644"
      loop:
        - {src: sysctl.conf.j2, dest: /etc/sysctl.d/60-orlop.conf}
        - {src: tmpfiles.conf.j2, dest: /etc/tmpfiles.d/orlop.conf}
        - {src: scheduler.rules.j2, dest: /etc/udev/rules.d/60-orlop-scheduler.rules}
      loop_control:
        label: "{{ item.dest }}"
      notify: Apply the kernel settings

- name: Apply changed settings before a node starts
  ansible.builtin.meta: flush_handlers
