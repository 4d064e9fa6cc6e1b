---
- name: Install the TLS files
  when: _orlop_has_tls
  block:
    # Outside /etc/orlop, because every user of the orlop command needs it.
    - name: Write the CA certificates
      ansible.builtin.copy:
        content: "{{ _orlop_certificates.ca }}"
        dest: "{{ _orlop_ca_path }}"
        mode: "0644"

    # In one file, so that no reload or restart can see a certificate with another key.
    - name: Write the certificate and its key
      ansible.builtin.copy:
        content: "{{ _orlop_certificates.cert }}{{ _orlop_certificates.key }}"
        dest: "{{ _orlop_cert_path }}"
        group: orlop
        mode: "0640"
      no_log: true
      diff: false

# orlop_wait uses TLS if these files exist.
- name: Delete the TLS files of a node that serves plain text
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop: ["{{ _orlop_cert_path }}", "{{ _orlop_ca_path }}"]
  when: not _orlop_has_tls
