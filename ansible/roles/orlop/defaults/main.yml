---
# docs/reference/ansible.md describes every variable.
orlop_cluster_name: orlop
orlop_listen_address: "{{ orlop_address }}"
orlop_port: 7700
orlop_gossip_port: "{{ orlop_port | int + 1 }}"
orlop_zone: ""
orlop_memory: 1gb
orlop_quotas: []
orlop_data_dir: /var/lib/orlop
orlop_settings: {}

# Hidden, or Ansible would read its files as part of an inventory directory.
orlop_secrets_dir: "{{ inventory_dir }}/.secrets"
orlop_tls_mode: generated
orlop_tls_names: []
orlop_tls_client_auth: none
orlop_tls_clients: []
orlop_tls_cert_file: ""
orlop_tls_key_file: ""
orlop_tls_ca_file: ""
orlop_users: {}
orlop_roles: {}
orlop_firewall_file: ""

orlop_nodejs_source: download
orlop_nodejs_url: >-
  https://nodejs.org/dist/v24.18.1/node-v24.18.1-linux-{{ _orlop_nodejs_build.arch }}.tar.gz
orlop_nodejs_sha256: "{{ _orlop_nodejs_build.sha256 }}"
orlop_nodejs_archive: ""

orlop_drain_seconds: 10
orlop_watchdog_seconds: 60
orlop_wait_seconds: 600
orlop_migration_seconds: 7200

orlop_backup_schedule: ""
orlop_backup_s3_url: ""
orlop_backup_host: ""
orlop_backup_dir: /var/backups/orlop
orlop_backup_keep: 7
orlop_backup_seconds: 3600
orlop_restore_merge: false
orlop_restore_overwrite_strong: false
