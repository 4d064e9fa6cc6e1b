---
- name: Check that the device is empty or already belongs to Orlop
  ansible.builtin.script:
    cmd: >-
      inspect.sh {{ disk_device | quote }} {{ orlop_data_dir | quote }}
      {{ disk_require_zeros | bool | lower }}
  register: _disk_inspection
  changed_when: ansible_check_mode and _disk_inspection.stdout_lines[-1:] == ['empty']
  check_mode: false

- name: Format the device
  ansible.builtin.command:
    argv: [mkfs.ext4, -q, -L, orlop, -m, "0", "{{ disk_device }}"]
  changed_when: true
  when: _disk_inspection.stdout_lines[-1] == 'empty'

- name: Mount the device
  when: _disk_inspection.stdout_lines[-1] != 'empty' or not ansible_check_mode
  block:
    # Device names can change between boots.
    - name: Read the UUID of the file system
      ansible.builtin.command:
        argv: [blkid, --probe, --match-tag, UUID, --output, value, "{{ disk_device }}"]
      register: _disk_uuid
      changed_when: false
      check_mode: false

    # Before the entry is saved, so that a wrong mount option never reaches /etc/fstab.
    - name: Mount the device now
      ansible.builtin.command:  # noqa: command-instead-of-module
        argv:
          - mount
          - --options
          - "{{ disk_mount_options }},X-mount.mkdir"
          - "{{ disk_device }}"
          - "{{ orlop_data_dir }}"
      changed_when: true
      when: _disk_inspection.stdout_lines[-1] != 'mounted'

    # With nofail the host boots without the device; RequiresMountsFor then keeps the node down.
    - name: Mount the device at boot
      ansible.builtin.lineinfile:
        path: /etc/fstab
        regexp: ^[^#\s]\S*\s+{{ orlop_data_dir | regex_escape }}\s
        line: >-
          UUID={{ _disk_uuid.stdout }} {{ orlop_data_dir }} ext4 {{ disk_mount_options }},nofail 0 2
