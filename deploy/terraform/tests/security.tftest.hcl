mock_provider "aws" {
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
}

variables {
  vpc_id                  = "vpc-01"
  ami_id                  = "ami-01"
  key_name                = "operator"
  auth_token_secret_arn   = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:orlop/auth-token-AbCdEf"
  cluster_keys_secret_arn = "arn:aws:secretsmanager:eu-west-2:123456789012:secret:orlop/cluster-keys-AbCdEf"
  nodes = {
    cache-1 = { subnet_id = "subnet-0a", zone = "eu-west-1a" }
    cache-2 = { subnet_id = "subnet-0b", zone = "eu-west-1b" }
    cache-3 = { subnet_id = "subnet-0c", zone = "eu-west-1c" }
  }
}

run "defaults" {
  assert {
    condition = toset([
      for rule in aws_security_group.nodes.ingress : "${rule.protocol} ${rule.from_port}-${rule.to_port}"
    ]) == toset(["tcp 7700-7700", "udp 7701-7701"])
    error_message = "Only the client port and the gossip port may be open."
  }

  assert {
    condition = alltrue([
      for rule in aws_security_group.nodes.ingress :
      rule.self && try(length(rule.cidr_blocks), 0) + try(length(rule.security_groups), 0) == 0
    ])
    error_message = "Only nodes may connect."
  }

  assert {
    condition = toset([
      for rule in aws_security_group.nodes.egress :
      "${rule.protocol} ${rule.from_port}-${rule.to_port} ${rule.self == true ? "nodes" : one(rule.cidr_blocks)}"
      ]) == toset([
      "tcp 7700-7700 nodes", "udp 7701-7701 nodes", "tcp 80-80 0.0.0.0/0", "tcp 443-443 0.0.0.0/0",
    ])
    error_message = "Nodes may reach only each other and web servers."
  }

  assert {
    condition = alltrue([
      for name, instance in aws_instance.node : (
        instance.primary_network_interface[0].network_interface_id == aws_network_interface.node[name].id
        && aws_network_interface.node[name].subnet_id == var.nodes[name].subnet_id
        && aws_network_interface.node[name].security_groups == toset([aws_security_group.nodes.id])
      )
    ])
    error_message = "Each instance must use its own interface, in its subnet and the security group."
  }

  assert {
    condition = alltrue([
      for instance in aws_instance.node : (
        instance.metadata_options[0].http_tokens == "required"
        && instance.metadata_options[0].http_put_response_hop_limit == 1
      )
    ])
    error_message = "Instances must require IMDSv2."
  }

  assert {
    condition = alltrue(concat(
      [for instance in aws_instance.node : instance.root_block_device[0].encrypted],
      [for volume in aws_ebs_volume.data : volume.encrypted && volume.final_snapshot],
    ))
    error_message = "All volumes must be encrypted, and a deleted data volume must leave a snapshot."
  }

  assert {
    condition = alltrue([
      for name, attachment in aws_volume_attachment.data : (
        attachment.instance_id == aws_instance.node[name].id
        && attachment.volume_id == aws_ebs_volume.data[name].id
        && attachment.stop_instance_before_detaching
        && aws_ebs_volume.data[name].availability_zone == var.nodes[name].zone
      )
    ])
    error_message = "Each node must have its own data volume, and stop before it loses it."
  }

  assert {
    condition = alltrue([
      for action in flatten(jsondecode(aws_iam_role_policy.session_manager.policy).Statement[*].Action) :
      can(regex("^(ssm:UpdateInstanceInformation|ssmmessages:\\w+Channel)$", action))
    ])
    error_message = "The role may use only Session Manager."
  }
}

run "listed_sources" {
  variables {
    client_cidrs              = ["10.0.1.0/24"]
    client_security_group_ids = ["sg-01"]
    extra_client_ports        = [7702]
    ssh_cidrs                 = ["10.0.9.0/24"]
    egress_cidrs              = []
  }

  assert {
    condition = toset([
      for rule in aws_security_group.nodes.ingress : join(" ", concat(
        [rule.protocol, "${rule.from_port}-${rule.to_port}"],
        rule.self == true ? ["nodes"] : [],
        try(sort(rule.cidr_blocks), []),
        try(sort(rule.security_groups), []),
      ))
      ]) == toset([
      "tcp 7700-7700 nodes",
      "udp 7701-7701 nodes",
      "tcp 7700-7700 10.0.1.0/24 sg-01",
      "tcp 7702-7702 10.0.1.0/24 sg-01",
      "tcp 22-22 10.0.9.0/24",
    ])
    error_message = "Clients may reach only the client ports, and SSH sources only port 22."
  }

  assert {
    condition     = alltrue([for rule in aws_security_group.nodes.egress : rule.self == true])
    error_message = "Without egress_cidrs, nodes may reach only each other."
  }
}
