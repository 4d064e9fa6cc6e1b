---
# docs/reference/ansible.md describes every variable.

# The tarball from `npm run pack:server`, on the control machine.
orlop_package: /srv/orlop/orlop-server-0.3.0-linux-x64.tgz

orlop_memory: 1gb

# Database 2 is for job queues: it has memory of its own, and evicts nothing.
orlop_quotas:
  - {database: 2, size: 256mb, mode: noeviction}

# Any other setting of examples/config/prod.yaml. With more hosts than copies, the Redis port
# also needs unsharded-databases.
orlop_settings:
  resp-port: 6379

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

# The two vault_ variables belong in vault.yml, beside this file. See docs/production.md.
orlop_auth_token: "{{ vault_orlop_auth_token }}"
orlop_cluster_keys: "{{ vault_orlop_cluster_keys }}"
