---
# A valid key gets 200, or 403 if its user may not read the status. Any other key gets 401.
- name: Send a request with the key
  ansible.builtin.uri:
    url: "{{ 'https' if _orlop_has_tls else 'http' }}://{{ _orlop_endpoint }}/cache/cluster/status"
    headers:
      Authorization: Bearer {{ _orlop_users[_orlop_key] }}
    ca_path: "{{ _orlop_ca_path if _orlop_has_tls else omit }}"
    client_cert: "{{ _orlop_cert_path if _orlop_has_tls else omit }}"
    use_proxy: false
  register: _orlop_response
  until: _orlop_response.status | default(0) in _orlop_statuses
  retries: "{{ _orlop_retries | default(orlop_wait_seconds | int // 2 + 1) }}"
  delay: 2
  failed_when: false
  ignore_errors: true
  check_mode: false
  no_log: true

- name: Check the response
  ansible.builtin.assert:
    that: _orlop_response.status | default(0) in _orlop_statuses
    fail_msg: "{{ inventory_hostname }} {{ _orlop_failure }}. {{ _orlop_response.msg }}"
    quiet: true
