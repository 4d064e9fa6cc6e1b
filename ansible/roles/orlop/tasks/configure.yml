---
- name: List the seed nodes
  ansible.builtin.import_tasks: seeds.yml

- name: Write the secrets
  ansible.builtin.copy:
    # In double quotes, because Ansible does not expand a backslash escape inside an expression.
    content: "{{ orlop_auth_token if item == 'auth-token' else orlop_cluster_keys | join('\n') }}\n"
    dest: /etc/orlop/{{ item }}
    group: orlop
    mode: "0640"
  loop: [auth-token, cluster-keys]
  no_log: true
  diff: false

- name: Set up TLS
  ansible.builtin.import_tasks: tls.yml

- name: Set up the users
  ansible.builtin.import_tasks: users.yml

- name: Write the firewall file, if the release accepts it
  ansible.builtin.copy:
    src: "{{ orlop_firewall_file }}"
    dest: /etc/orlop/firewall.yaml
    group: orlop
    mode: "0640"
    validate: >-
      {{ _orlop_command }} config --check --users-file /etc/orlop/users.yaml --firewall-file %s
  when: orlop_firewall_file != ''

- name: Create the directory for the backups
  ansible.builtin.file:
    path: "{{ orlop_backup_dir }}"
    state: directory
    owner: orlop
    group: orlop
    mode: "0700"
  when: _orlop_writes_backup_dir

# It is empty without keys, so that the node uses the role of its instance.
- name: Write the credentials for S3
  ansible.builtin.copy:
    content: |
      {% if orlop_backup_s3_key_id is defined %}
      [default]
      aws_access_key_id = {{ orlop_backup_s3_key_id }}
      aws_secret_access_key = {{ orlop_backup_s3_secret }}
      {% endif %}
    dest: /etc/orlop/s3-credentials
    group: orlop
    mode: "0640"
  no_log: true
  diff: false
  when: orlop_backup_s3_url != ''

- name: Write the configuration, if the release accepts it
  ansible.builtin.template:
    src: orlop.yaml.j2
    dest: /etc/orlop/orlop.yaml
    group: orlop
    mode: "0640"
    # As the service user, who must be able to read the files that the settings name. That user
    # cannot enter Ansible's temporary directory, so the file is passed as standard input.
    validate: >-
      sh -c 'runuser -u orlop -- {{ _orlop_command }} config --check --config /dev/stdin < %s'

- name: Install the unit
  ansible.builtin.template:
    src: orlop.service.j2
    dest: /etc/systemd/system/orlop.service
    mode: "0644"

- name: Install the orlop command
  ansible.builtin.template:
    src: orlop.sh.j2
    dest: /usr/local/bin/orlop
    mode: "0755"
