data "aws_region" "current" {}

locals {
  # Ansible runs these commands on the control machine, so only the ARNs are in the state.
  lookups = {
    for name, arn in { token = var.auth_token_secret_arn, keys = var.cluster_keys_secret_arn } :
    name => format(
      "lookup('pipe', 'aws secretsmanager get-secret-value %s --query SecretString --output text')",
      "--region ${split(":", arn)[3]} --secret-id ${arn}",
    )
  }

  session_command = join(" ", [
    "aws ssm start-session --region ${data.aws_region.current.region} --target %h",
    "--document-name AWS-StartSSHSession --parameters portNumber=%p",
  ])

  # Either way SSH remembers the host key by instance, since a replacement keeps the address.
  connection = length(var.ssh_cidrs) > 0 ? {
    ansible_host            = "{{ orlop_address }}"
    ansible_ssh_common_args = "-o StrictHostKeyChecking=accept-new -o HostKeyAlias={{ aws_instance_id }}"
    } : {
    ansible_host            = "{{ aws_instance_id }}"
    ansible_ssh_common_args = "-o StrictHostKeyChecking=accept-new -o ProxyCommand='${local.session_command}'"
  }

  hosts = {
    for name in keys(var.nodes) : name => {
      orlop_address   = aws_network_interface.node[name].private_ip
      orlop_zone      = aws_ebs_volume.data[name].availability_zone
      aws_instance_id = aws_instance.node[name].id
      aws_volume_id   = aws_ebs_volume.data[name].id
    }
  }

  group_vars = merge(local.connection, {
    ansible_user       = var.ssh_user
    orlop_cluster_name = var.name
    orlop_auth_token   = "{{ ${local.lookups.token} }}"
    orlop_cluster_keys = "{{ ${local.lookups.keys}.split() }}"
    disk_device        = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{{ aws_volume_id | replace('-', '') }}"
    # A new encrypted volume does not read as zeros.
    disk_require_zeros = false
    # The security group does this, and can admit other security groups, which nftables cannot.
    firewall_enabled = false
  })
}

output "ansible_inventory" {
  description = "The hosts.yml for the playbooks in ansible/. It contains no secret."
  value       = yamlencode({ orlop = { hosts = local.hosts, vars = local.group_vars } })

  depends_on = [aws_volume_attachment.data]
}

output "client_urls" {
  description = "The URL of each node. A replaced instance keeps it."
  value       = [for host in local.hosts : "wss://${host.orlop_address}:${local.port}"]
}

output "instance_ids" {
  description = "The instance of each node, by node name."
  value       = { for name, instance in aws_instance.node : name => instance.id }
}

output "security_group_id" {
  description = "The security group of the nodes, for the egress rules of clients."
  value       = aws_security_group.nodes.id
}

output "iam_role_name" {
  description = "The role of the instances, to which further policies can be attached."
  value       = aws_iam_role.node.name
}
