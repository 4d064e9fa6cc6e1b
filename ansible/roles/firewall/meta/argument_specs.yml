---
argument_specs:
  main:
    short_description: Restricts the client and gossip ports with nftables, and keeps SSH open
    options:
      firewall_enabled: {type: bool}
      firewall_client_networks: {type: list, elements: str}
      firewall_policy: {type: str, choices: [drop, accept]}
      firewall_extra_tcp_ports: {type: list, elements: int}
      firewall_extra_udp_ports: {type: list, elements: int}
