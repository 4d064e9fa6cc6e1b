---
# The file holds only hashes. no_log would also hide the reason why the release rejects it.
- name: Write the users file, if the release accepts it
  ansible.builtin.template:
    src: users.yaml.j2
    dest: /etc/orlop/users.yaml
    group: orlop
    mode: "0640"
    validate: "{{ _orlop_validator | default(_orlop_command) }} config --check --users-file %s"
  diff: false
