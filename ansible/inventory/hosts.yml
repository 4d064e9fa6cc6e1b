---
# An example. Each host's name becomes its node name, so it must not change later.
orlop:
  hosts:
    cache-1:
      orlop_address: 10.0.0.1
      orlop_zone: rack-1
    cache-2:
      orlop_address: 10.0.0.2
      orlop_zone: rack-2
    cache-3:
      orlop_address: 10.0.0.3
      orlop_zone: rack-3
  vars:
    ansible_host: "{{ orlop_address }}"
    ansible_user: admin

# Optional: the hosts of Prometheus and Grafana, for monitoring.yml.
monitoring:
  hosts:
    monitor-1:
      ansible_host: 10.0.1.9
      ansible_user: admin
