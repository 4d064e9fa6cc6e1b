---
- name: Read the cluster keys and the settings in use
  ansible.builtin.command: cat /etc/orlop/cluster-keys /etc/orlop/orlop.yaml
  register: _orlop_current
  changed_when: false
  check_mode: false
  no_log: true

# The node reloads its keys at once, and would lose contact with the nodes not yet updated.
- name: Check that a change of the cluster keys is a step of a rotation
  ansible.builtin.assert:
    that:
      - orlop_cluster_keys[0] in _orlop_current.stdout_lines
      - _orlop_current.stdout_lines[0] in orlop_cluster_keys
    fail_msg: >-
      This change of orlop_cluster_keys would cut the node off from the others.
      Rotate in three runs: [old, new], then [new, old], then [new].
      Each run must finish on all hosts.
    quiet: true

- name: Check that the node keeps its data directory
  ansible.builtin.assert:
    that: ('data-dir:' ~ ' ' ~ orlop_data_dir) in _orlop_current.stdout_lines
    fail_msg: >-
      orlop_data_dir cannot change while the node runs. Stop it and move its data first.
    quiet: true

# Clients use one scheme for all nodes, so they could not follow a rolling change.
- name: Check that the node keeps TLS or plain text
  ansible.builtin.assert:
    that: (_orlop_current.stdout is search('(?m)^tls-cert:')) == _orlop_has_tls
    fail_msg: >-
      orlop_tls_mode cannot change to or from plaintext while the node runs. Stop all nodes first.
    quiet: true
