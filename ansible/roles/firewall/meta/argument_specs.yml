---
argument_specs:
  main:
    short_description: Restricts the client and gossip ports with nftables, and keeps SSH open
    options:
      firewall_enabled:
        description: Manage the nftables table `inet orlop`. Turning it off removes no files.
        type: bool
      firewall_client_networks:
        description: The addresses and networks that may reach the client ports, besides the nodes.
        type: list
        elements: str
      firewall_policy:
        description: What happens to traffic for ports that are not Orlop's.
        type: str
        choices: [drop, accept]
      firewall_extra_tcp_ports:
        description: TCP ports that stay open to everyone.
        type: list
        elements: int
      firewall_extra_udp_ports:
        description: UDP ports that stay open to everyone.
        type: list
        elements: int
