---
# The secrets and orlop_users are checked by tasks instead: a failed check here prints the value.
argument_specs:
  preflight:
    short_description: Checks the variables and the hosts, and changes nothing
    options:
      orlop_address:
        description: The IP address at which nodes and clients reach the node. Set it for each host.
        type: str
        required: true
      orlop_cluster_name:
        description: The name of the cluster, the same on all hosts.
        type: str
      orlop_listen_address:
        description: By default `orlop_address`. Behind NAT, use `0.0.0.0` or `::`.
        type: str
      orlop_port:
        description: The TCP port for clients and nodes, 1024 or above, the same on all hosts.
        type: int
      orlop_gossip_port:
        description: The UDP port for gossip, the same on all hosts. By default `orlop_port` + 1.
        type: int
      orlop_zone:
        description: The failure domain, such as a rack.
        type: str
      orlop_memory:
        description: The memory for items. The process needs about a quarter more.
        type: str
      orlop_quotas:
        description: >-
          Memory for databases, such as `[{database: 1, size: 256mb, mode: noeviction}]`.
        type: list
        elements: dict
        options:
          database: {type: int, required: true}
          size: {type: str, required: true}
          mode: {type: str, choices: [evict, noeviction, volatile]}
      orlop_data_dir:
        description: The directory of the data log and the cluster state.
        type: str
      orlop_settings:
        description: >-
          Any other settings. The firewall opens `resp-port`, `resp-cluster-port`, `grpc-port` and
          `thrift-port` to `firewall_client_networks`.
        type: dict
      orlop_secrets_dir:
        description: >-
          The absolute path of the generated secrets on the control machine. By default `.secrets`
          in the inventory's directory.
        type: str
      orlop_tls_mode:
        description: Where the certificates come from.
        type: str
        choices: [generated, given, plaintext]
      orlop_tls_names:
        description: Further DNS names and addresses for the node's certificate.
        type: list
        elements: str
      orlop_tls_client_auth:
        description: Whether clients are asked for a certificate.
        type: str
        choices: [none, optional, required]
      orlop_tls_clients:
        description: The names that get a client certificate from the generated CA.
        type: list
        elements: str
      orlop_tls_cert_file:
        description: >-
          With `given`, the absolute path of the node's certificate chain on the control machine.
        type: str
      orlop_tls_key_file:
        description: The same for its private key, which must have no passphrase.
        type: str
      orlop_tls_ca_file:
        description: The same for the CA certificates.
        type: str
      orlop_roles:
        description: Roles besides the built-in ones, as in the users file.
        type: dict
      orlop_firewall_file:
        description: >-
          The absolute path of a `firewall-file` on the control machine. Its rules must admit the
          addresses of the nodes.
        type: str
      orlop_drain_seconds:
        description: The time for requests in flight when the node stops.
        type: int
      orlop_watchdog_seconds:
        description: A node that shows no sign of life for this long is restarted.
        type: int
      orlop_wait_seconds:
        description: How long a play waits for the cluster to be ready and in sync.
        type: int
      orlop_migration_seconds:
        description: How much longer it waits while a node loads or receives data.
        type: int
      orlop_backup_schedule:
        description: When to back up, as a cron expression in UTC, such as `0 3 * * *`.
        type: str
      orlop_backup_s3_url:
        description: The place of scheduled backups, if not `orlop_backup_dir`.
        type: str
      orlop_backup_host:
        description: The only host that takes scheduled backups. By default any does.
        type: str
      orlop_backup_dir:
        description: The directory of scheduled backups on each host that takes them.
        type: str
      orlop_backup_keep:
        description: How many scheduled backups to keep.
        type: int
      orlop_backup_seconds:
        description: How long a scheduled backup may take.
        type: int
  main:
    short_description: Installs Node.js and Orlop, and starts the node unless it is running
    options:
      orlop_package:
        description: The absolute path of the server tarball on the control machine.
        type: str
        required: true
      orlop_nodejs_source:
        description: >-
          Where Node.js comes from. The distribution's package is too old on Debian 12 and Ubuntu
          24.04.
        type: str
        choices: [download, archive, distribution]
      orlop_nodejs_url:
        description: The archive that the hosts download. By default Node.js 24 from nodejs.org.
        type: str
      orlop_nodejs_sha256:
        description: The checksum of that archive. Always set it together with the URL.
        type: str
      orlop_nodejs_archive:
        description: The absolute path of a Node.js archive on the control machine.
        type: str
  before_add:
    short_description: Checks that a node can be added
    options:
      orlop_node:
        description: For `add-node.yml` and `remove-node.yml`, the host's name in the inventory.
        type: str
        required: true
  remove:
    short_description: Decommissions a node
    options:
      orlop_node:
        description: For `add-node.yml` and `remove-node.yml`, the host's name in the inventory.
        type: str
        required: true
  backup:
    short_description: Backs up the cluster
    options:
      orlop_backup_file:
        description: >-
          For `backup.yml` and `restore.yml`, an absolute path on the control machine. A name that
          ends in `.gz` is compressed.
        type: str
        required: true
  restore:
    short_description: Restores a backup
    options:
      orlop_backup_file:
        description: >-
          For `backup.yml` and `restore.yml`, an absolute path on the control machine. A name that
          ends in `.gz` is compressed.
        type: str
        required: true
      orlop_restore_merge:
        description: Keep values that are newer than the backup.
        type: bool
      orlop_restore_overwrite_strong:
        description: Also set back the strong keys that have changed since the backup.
        type: bool
  rotate:
    short_description: Runs one step of the rotation of a user's API key
    options:
      orlop_rotate_user:
        description: For `rotate-keys.yml`, the user's name in `orlop_users`.
        type: str
        required: true
      orlop_rotate_step:
        description: The step of `rotate-keys.yml`.
        type: str
        required: true
        choices: [add, retire]
