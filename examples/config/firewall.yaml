# Example firewall rules for examples/config/prod.yaml. All keys: docs/operating/security.md.
allow: [127.0.0.0/8, "::1", 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
# trusted-proxies: [10.0.0.5]

per-address: { connections: 1000 }
per-user: { connections: 8000, requests-per-second: 2000000 }

denied-commands: [clear]
roles:
  writer: { max-key: 1kb, max-value: 4mb }

login-backoff: { failures: 10, max-delay: 1m }
