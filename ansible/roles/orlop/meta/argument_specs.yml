---
# The secrets and orlop_users are checked by tasks instead: a failed check here prints the value.
argument_specs:
  preflight:
    short_description: Checks the variables and the hosts, and changes nothing
    options:
      orlop_address: {type: str, required: true}
      orlop_cluster_name: {type: str}
      orlop_listen_address: {type: str}
      orlop_port: {type: int}
      orlop_gossip_port: {type: int}
      orlop_zone: {type: str}
      orlop_memory: {type: str}
      orlop_quotas:
        type: list
        elements: dict
        options:
          database: {type: int, required: true}
          size: {type: str, required: true}
          mode: {type: str, choices: [evict, noeviction, volatile]}
      orlop_data_dir: {type: str}
      orlop_settings: {type: dict}
      orlop_secrets_dir: {type: str}
      orlop_tls_mode: {type: str, choices: [generated, given, plaintext]}
      orlop_tls_names: {type: list, elements: str}
      orlop_tls_client_auth: {type: str, choices: [none, optional, required]}
      orlop_tls_clients: {type: list, elements: str}
      orlop_tls_cert_file: {type: str}
      orlop_tls_key_file: {type: str}
      orlop_tls_ca_file: {type: str}
      orlop_roles: {type: dict}
      orlop_firewall_file: {type: str}
      orlop_drain_seconds: {type: int}
      orlop_watchdog_seconds: {type: int}
      orlop_wait_seconds: {type: int}
      orlop_migration_seconds: {type: int}
      orlop_backup_schedule: {type: str}
      orlop_backup_host: {type: str}
      orlop_backup_dir: {type: str}
      orlop_backup_keep: {type: int}
      orlop_backup_seconds: {type: int}
  main:
    short_description: Installs Node.js and Orlop, and starts the node unless it is running
    options:
      orlop_package: {type: str, required: true}
      orlop_nodejs_source: {type: str, choices: [download, archive, distribution]}
      orlop_nodejs_url: {type: str}
      orlop_nodejs_sha256: {type: str}
      orlop_nodejs_archive: {type: str}
  before_add:
    short_description: Checks that a node can be added
    options:
      orlop_node: {type: str, required: true}
  remove:
    short_description: Decommissions a node
    options:
      orlop_node: {type: str, required: true}
  backup:
    short_description: Backs up the cluster
    options:
      orlop_backup_file: {type: str, required: true}
  restore:
    short_description: Restores a backup
    options:
      orlop_backup_file: {type: str, required: true}
      orlop_restore_merge: {type: bool}
      orlop_restore_overwrite_strong: {type: bool}
  rotate:
    short_description: Runs one step of the rotation of a user's API key
    options:
      orlop_rotate_user: {type: str, required: true}
      orlop_rotate_step: {type: str, required: true, choices: [add, retire]}
