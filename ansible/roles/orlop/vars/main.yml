---
_orlop_nodejs_builds:
  x86_64:
    arch: x64
    sha256: 9f5eb6ac21845a66c493c91a253b1da32fd684e89e9b7202d4936982336be4ca
  aarch64:
    arch: arm64
    sha256: df224555a083b918e46260cc969838501b9f9a87140c1195e5b9597b56d5dae2
_orlop_nodejs_build: "{{ _orlop_nodejs_builds[ansible_facts.architecture] }}"

# Directories are named after the checksum of their archive. A running node's files are therefore
# never overwritten, and two builds with the same version number stay apart.
_orlop_release_dir: /opt/orlop/release-{{ _orlop_package_file.stat.checksum[:12] }}
_orlop_nodejs_dir: >-
  /opt/orlop/nodejs-{{ (_orlop_nodejs_file.stat.checksum if orlop_nodejs_source == 'archive'
                        else orlop_nodejs_sha256)[:12] }}
_orlop_nodejs: >-
  {{ '/usr' if orlop_nodejs_source == 'distribution' else _orlop_nodejs_dir }}/bin/node
_orlop_command: "{{ _orlop_nodejs }} {{ _orlop_release_dir }}/dist/src/main.js"

_orlop_members: "{{ groups.orlop | reject('in', _orlop_departed | default([])) }}"
_orlop_member_addresses: "{{ _orlop_members | map('extract', hostvars, 'orlop_address') }}"
_orlop_endpoint: "{{ orlop_address | regex_replace('^(.*:.*)$', '[\\1]') }}:{{ orlop_port }}"
_orlop_was_running: "{{ _orlop_service.status.ActiveState == 'active' }}"
_orlop_data_key_flags: >-
  {{ ['--data-key-file', orlop_settings['data-key-file']]
     if 'data-key-file' in orlop_settings else [] }}
_orlop_takes_backups: >-
  {{ orlop_backup_schedule != '' and orlop_backup_host in ['', inventory_hostname] }}
_orlop_writes_backup_dir: "{{ _orlop_takes_backups and orlop_backup_s3_url == '' }}"
_orlop_backup_settings:
  backup-target: "{{ orlop_backup_s3_url or orlop_backup_dir }}"
  # Release 0.2.0 took calendar events of systemd, whose common forms keep working.
  backup-schedule: >-
    {{ orlop_backup_schedule | regex_replace('^(hourly|daily|weekly|monthly)$', '@\1')
       | regex_replace('^\*-\*-\* (\d+):(\d+)(:00)? UTC$', '\2 \1 * * *') }}
  backup-keep: "{{ orlop_backup_keep | int }}"
  backup-timeout: "{{ orlop_backup_seconds | int }}s"

_orlop_has_tls: "{{ orlop_tls_mode != 'plaintext' }}"
_orlop_ca_path: /etc/orlop-ca.pem
_orlop_cert_path: /etc/orlop/tls.pem
# Clients that follow the topology connect to advertise-client if it is set.
_orlop_client_host: >-
  {{ orlop_settings['advertise-client'] | default('') | string
     | regex_replace('^\[(.*)\](:\d+)?$|^([^:]*):\d+$', '\1\3') }}
_orlop_tls_names: "{{ ([orlop_address, _orlop_client_host] + orlop_tls_names) | select }}"

_orlop_quota: >-
  {% for quota in orlop_quotas -%}
  {{ quota.database }}={{ quota.size }}:{{ quota.mode | default('evict') }},{% endfor %}

# A setting whose value is empty is left out.
_orlop_managed_settings:
  name: "{{ inventory_hostname }}"
  cluster: "{{ orlop_cluster_name }}"
  host: "{{ orlop_listen_address }}"
  advertise: "{{ orlop_address }}"
  port: "{{ orlop_port | int }}"
  gossip-port: "{{ orlop_gossip_port | int }}"
  zone: "{{ orlop_zone }}"
  memory: "{{ orlop_memory }}"
  quota: "{{ _orlop_quota | trim(',') if orlop_quotas else '' }}"
  data-dir: "{{ orlop_data_dir }}"
  drain-timeout: "{{ orlop_drain_seconds | int }}s"
  # The node rereads this file, so a change of members restarts no node.
  join-file: /etc/orlop/seeds
  auth-token-file: /etc/orlop/auth-token
  cluster-key-file: /etc/orlop/cluster-keys
  # The node reloads these files. users-file is always set, so that the first user needs no restart.
  users-file: /etc/orlop/users.yaml
  firewall-file: "{{ '/etc/orlop/firewall.yaml' if orlop_firewall_file else '' }}"
  tls-cert: "{{ _orlop_cert_path if _orlop_has_tls else '' }}"
  tls-key: "{{ _orlop_cert_path if _orlop_has_tls else '' }}"
  tls-ca: "{{ _orlop_ca_path if _orlop_has_tls else '' }}"
  tls-client-auth: "{{ orlop_tls_client_auth if _orlop_has_tls else '' }}"
  allow-plaintext: "{{ '' if _orlop_has_tls else true }}"
