---
- name: Check that there is a cluster to join
  ansible.builtin.assert:
    that: groups.orlop | length > 1
    fail_msg: orlop_node {{ orlop_node }} is the only host. Use site.yml to start a cluster.
    quiet: true

- name: Wait until the other nodes are ready and in sync
  orlop_wait:
    endpoint: "{{ _orlop_endpoint }}"
    members: "{{ groups.orlop | reject('eq', orlop_node) }}"
    timeout: "{{ orlop_wait_seconds }}"
    migration_timeout: "{{ orlop_migration_seconds }}"
  when: inventory_hostname == groups.orlop | reject('eq', orlop_node) | first

# The new host cannot tell whether orlop_secrets_dir has the CA and the keys that are in use.
- name: Compare the certificates and the API keys with those of a running node
  when: inventory_hostname == groups.orlop | reject('eq', orlop_node) | first
  block:
    - name: Check that the running node matches the variables
      ansible.builtin.import_tasks: before_update.yml

    - name: Prepare the certificates and the API keys
      ansible.builtin.import_tasks: credentials.yml
