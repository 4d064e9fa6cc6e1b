---
firewall_enabled: true
firewall_client_networks: []
firewall_policy: drop
firewall_extra_tcp_ports: []
firewall_extra_udp_ports: []
