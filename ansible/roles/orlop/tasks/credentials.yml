---
# Changes only the control machine. configure.yml copies the results to the host.
- name: Prepare the users
  ansible.builtin.import_tasks: prepare_users.yml

- name: Prepare TLS
  when: _orlop_has_tls
  block:
    - name: Read the CA that the running node trusts
      ansible.builtin.command: cat {{ _orlop_ca_path }}
      register: _orlop_installed_ca
      changed_when: false
      failed_when: false
      check_mode: false
      when: _orlop_was_running

    # One host at a time, so that only the first creates the CA. With run_once, add-node.yml
    # would skip the task for all hosts.
    - name: Issue or check the certificates
      orlop_certificates:
        directory: "{{ orlop_secrets_dir }}"
        node: "{{ inventory_hostname }}"
        names: "{{ _orlop_tls_names }}"
        clients: "{{ orlop_tls_clients }}"
        given: >-
          {{ {'cert': orlop_tls_cert_file, 'key': orlop_tls_key_file, 'ca': orlop_tls_ca_file}
             if orlop_tls_mode == 'given' else {} }}
        client_auth: "{{ orlop_tls_client_auth != 'none' }}"
        installed_ca: "{{ _orlop_installed_ca.stdout | default('') }}"
      register: _orlop_certificates
      throttle: 1
      no_log: true

    - name: Check the certificates
      ansible.builtin.assert:
        that: _orlop_certificates.problem == ''
        fail_msg: "{{ _orlop_certificates.problem }}"
        quiet: true
