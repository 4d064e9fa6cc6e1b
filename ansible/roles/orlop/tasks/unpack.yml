---
# The directory gets its final name last, so an interrupted run never looks complete.
- name: Create a staging directory for {{ _orlop_target }}
  ansible.builtin.file:
    path: "{{ _orlop_target }}.partial"
    state: directory
    mode: "0755"

- name: Fill the staging directory
  when: not ansible_check_mode
  block:
    - name: Download orlop_nodejs_url and compare it with orlop_nodejs_sha256
      ansible.builtin.get_url:
        url: "{{ orlop_nodejs_url }}"
        checksum: sha256:{{ orlop_nodejs_sha256 }}
        dest: "{{ _orlop_target }}.download"
        mode: "0644"
      when: _orlop_download

    - name: Unpack the archive
      ansible.builtin.unarchive:
        src: "{{ _orlop_target ~ '.download' if _orlop_download else _orlop_archive }}"
        remote_src: "{{ _orlop_download }}"
        dest: "{{ _orlop_target }}.partial"
        extra_opts: [--strip-components=1, --no-same-owner]

    - name: Try the unpacked files
      ansible.builtin.command:
        argv: "{{ _orlop_trial }}"
        chdir: "{{ _orlop_target }}.partial"
      register: _orlop_tried
      changed_when: false
      failed_when: false

    - name: Check the result
      ansible.builtin.assert:
        that: _orlop_tried.rc == 0
        fail_msg: "{{ _orlop_trial_failure }}. {{ _orlop_tried.stderr or _orlop_tried.msg }}"
        quiet: true

    - name: Rename the staging directory
      ansible.builtin.command:
        argv: [mv, --no-target-directory, "{{ _orlop_target }}.partial", "{{ _orlop_target }}"]
        creates: "{{ _orlop_target }}"

    - name: Delete the download
      ansible.builtin.file:
        path: "{{ _orlop_target }}.download"
        state: absent
      when: _orlop_download
