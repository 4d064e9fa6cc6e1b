---
# Finishes an upgrade. Afterwards, no node can be rolled back to the earlier release.
- name: Raise the cluster version
  hosts: orlop[0]
  become: true
  gather_facts: false
  tasks:
    - name: Turn on the formats and commands of the new release
      ansible.builtin.command: /usr/local/bin/orlop cluster raise-version --json
      register: _orlop_raise
      changed_when: true
      # Without a majority, the command succeeds and reports a pending change.
      failed_when: _orlop_raise.rc != 0 or 'cluster_version' not in _orlop_raise.stdout
