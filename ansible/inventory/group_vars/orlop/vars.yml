---
# docs/deployment/ansible.md describes every variable.

# The tarball from `npm run pack:server`, on the control machine.
orlop_package: /srv/orlop/orlop-server-0.1.0-linux-x64.tgz

orlop_memory: 4gb

# Memory that other keys cannot take, such as for sessions in database 1.
# orlop_quotas:
#   - {database: 1, size: 256mb, mode: noeviction}

# Any other setting of examples/config/prod.yaml.
orlop_settings:
  fsync: everysec

# The networks of your applications. The nodes can always reach each other.
firewall_client_networks:
  - 10.0.1.0/24

# TLS is on, with certificates from a CA that the first run creates in inventory/.secrets.
# Each user gets an API key in the same directory.
orlop_users:
  app:
    roles: [writer]
  prometheus:
    roles: [monitor]

# The two vault_ variables belong in vault.yml, beside this file. The guide shows how to create it.
orlop_auth_token: "{{ vault_orlop_auth_token }}"
orlop_cluster_keys: "{{ vault_orlop_cluster_keys }}"
