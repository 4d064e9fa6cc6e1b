---
- name: Read the archives on the control machine
  delegate_to: localhost
  vars:
    ansible_become: false
  block:
    - name: Compute the checksum of orlop_package
      ansible.builtin.stat:
        path: "{{ orlop_package }}"
        follow: true
        checksum_algorithm: sha256
      register: _orlop_package_file

    - name: Compute the checksum of orlop_nodejs_archive
      ansible.builtin.stat:
        path: "{{ orlop_nodejs_archive }}"
        follow: true
        checksum_algorithm: sha256
      register: _orlop_nodejs_file
      when: orlop_nodejs_source == 'archive'

- name: Check orlop_package
  ansible.builtin.assert:
    that: orlop_package is abs and _orlop_package_file.stat.checksum is defined
    fail_msg: >-
      orlop_package must be the absolute path of a file on the control machine,
      not "{{ orlop_package }}"
    quiet: true

- name: Check orlop_nodejs_archive
  ansible.builtin.assert:
    that: orlop_nodejs_archive is abs and _orlop_nodejs_file.stat.checksum is defined
    fail_msg: >-
      orlop_nodejs_archive must be the absolute path of a file on the control machine,
      not "{{ orlop_nodejs_archive }}"
    quiet: true
  when: orlop_nodejs_source == 'archive'

- name: Check orlop_nodejs_sha256
  ansible.builtin.assert:
    that: orlop_nodejs_sha256 is match('[0-9a-f]{64}$')
    fail_msg: orlop_nodejs_sha256 must be 64 lowercase hexadecimal digits
    quiet: true
  when: orlop_nodejs_source == 'download'

- name: Install the distribution's Node.js
  ansible.builtin.apt:
    name: nodejs
    cache_valid_time: 86400
  when: orlop_nodejs_source == 'distribution'

- name: List what is installed
  ansible.builtin.find:
    paths: /opt
    patterns: [nodejs-*, release-*]
    file_type: directory
    recurse: true
    depth: 2
  register: _orlop_installed

- name: Unpack Node.js
  ansible.builtin.include_tasks: unpack.yml
  vars:
    _orlop_target: "{{ _orlop_nodejs_dir }}"
    _orlop_download: "{{ orlop_nodejs_source == 'download' }}"
    _orlop_archive: "{{ orlop_nodejs_archive }}"
    _orlop_trial: [./bin/node, --version]
    _orlop_trial_failure: The archive of orlop_nodejs_source has no bin/node that runs on this host
  when:
    - orlop_nodejs_source != 'distribution'
    - _orlop_nodejs_dir not in _orlop_installed.files | map(attribute='path')

- name: Read the version of Node.js
  ansible.builtin.command: "{{ _orlop_nodejs }} --version"
  register: _orlop_nodejs_version
  changed_when: false

- name: Check the version of Node.js
  ansible.builtin.assert:
    that: _orlop_nodejs_version.stdout[1:] is version('20.11', '>=')
    fail_msg: >-
      Orlop needs Node.js 20.11 or newer, but orlop_nodejs_source "{{ orlop_nodejs_source }}"
      provides {{ _orlop_nodejs_version.stdout }}
    quiet: true
  when: not ansible_check_mode

- name: Unpack the release
  ansible.builtin.include_tasks: unpack.yml
  vars:
    _orlop_target: "{{ _orlop_release_dir }}"
    _orlop_download: false
    _orlop_archive: "{{ orlop_package }}"
    # Loads the server with its native dependencies, without starting it.
    _orlop_trial: ["{{ _orlop_nodejs }}", --input-type=module, --eval, "import 'orlop/server'"]
    _orlop_trial_failure: >-
      orlop_package does not load on this host. Build it with "npm run pack:server" for
      {{ ansible_facts.architecture }}; the tarball of "npm pack" lacks the dependencies
  when: _orlop_release_dir not in _orlop_installed.files | map(attribute='path')
