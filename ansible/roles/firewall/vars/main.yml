---
# The port that Ansible uses may differ from those of sshd, for example under socket activation.
_firewall_ssh_ports: >-
  {{ (_firewall_sshd.stdout | regex_findall('(?m)^listenaddress \S+:(\d+)')
      + [ansible_port | default(22)]) | map('int') | unique | sort }}
