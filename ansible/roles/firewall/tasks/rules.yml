---
- name: Check firewall_client_networks
  ansible.builtin.assert:
    that:
      - firewall_client_networks is not string
      - firewall_client_networks | reject('match', _firewall_network) | length == 0
    fail_msg: >-
      firewall_client_networks must be a list of IP addresses or networks such as 10.0.1.0/24,
      not {{ firewall_client_networks }}
    quiet: true
  vars:
    _firewall_network: '(\d{1,3}(\.\d{1,3}){3}|[0-9a-fA-F]*:[0-9a-fA-F:]+)(/\d{1,3})?$'

# Updating the package lists would fail on a host without network that has the package already.
- name: Look for nftables
  ansible.builtin.stat:
    path: /usr/sbin/nft
    get_checksum: false
  register: _firewall_nft

- name: Install nftables
  ansible.builtin.apt:
    name: nftables
    update_cache: true
  when: not _firewall_nft.stat.exists

- name: Ask sshd for its ports
  ansible.builtin.command: /usr/sbin/sshd -T
  register: _firewall_sshd
  changed_when: false
  check_mode: false

- name: Write the rules
  ansible.builtin.template:
    src: firewall.nft.j2
    dest: /etc/orlop/firewall.nft
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  register: _firewall_rules

- name: Install the units that load the rules
  ansible.builtin.copy:
    src: "{{ item.src }}"
    dest: /etc/systemd/system/{{ item.directory }}
    mode: "0644"
    directory_mode: "0755"
  loop:
    - {src: orlop-firewall.service, directory: ""}
    - {src: orlop.conf, directory: nftables.service.d/}
  loop_control:
    label: "{{ item.src }}"
  register: _firewall_unit

# Not a handler: the rules must be in force before a node starts, even if a later task fails.
# They are loaded in every run, because an interrupted run may have written them without loading.
- name: Load the rules
  ansible.builtin.systemd_service:
    name: orlop-firewall
    state: reloaded
    enabled: true
    daemon_reload: "{{ _firewall_unit is changed }}"
  register: _firewall_service
  changed_when: >-
    _firewall_rules is changed or _firewall_service.status.ActiveState != 'active'
    or _firewall_service.status.UnitFileState != 'enabled'
  when: not (ansible_check_mode and _firewall_unit is changed)
