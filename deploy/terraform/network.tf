locals {
  # The defaults of the Ansible role.
  port        = 7700
  gossip_port = 7701

  # Replication shares the client port.
  node_ports   = { tcp = local.port, udp = local.gossip_port }
  has_clients  = length(var.client_cidrs) + length(var.client_security_group_ids) > 0
  client_ports = setunion([local.port], var.extra_client_ports)
}

# The lookup fails unless the subnet is in the VPC and in the zone.
data "aws_subnet" "node" {
  for_each = var.nodes

  id                = each.value.subnet_id
  vpc_id            = var.vpc_id
  availability_zone = each.value.zone

  lifecycle {
    postcondition {
      condition     = !self.map_public_ip_on_launch
      error_message = "The subnet of ${each.key} assigns public addresses. Use a private subnet."
    }
  }
}

# The rules are inline, so that an apply also removes rules that were added by hand.
resource "aws_security_group" "nodes" {
  name_prefix = "${var.name}-"
  description = "Orlop nodes"
  vpc_id      = var.vpc_id
  tags        = merge(var.tags, { Name = var.name })

  dynamic "ingress" {
    for_each = local.node_ports
    content {
      description = "Nodes"
      protocol    = ingress.key
      from_port   = ingress.value
      to_port     = ingress.value
      self        = true
    }
  }

  dynamic "ingress" {
    for_each = local.has_clients ? local.client_ports : []
    content {
      description     = "Clients"
      protocol        = "tcp"
      from_port       = ingress.value
      to_port         = ingress.value
      cidr_blocks     = var.client_cidrs
      security_groups = var.client_security_group_ids
    }
  }

  dynamic "ingress" {
    for_each = length(var.ssh_cidrs) > 0 ? [22] : []
    content {
      description = "SSH"
      protocol    = "tcp"
      from_port   = ingress.value
      to_port     = ingress.value
      cidr_blocks = var.ssh_cidrs
    }
  }

  dynamic "egress" {
    for_each = local.node_ports
    content {
      description = "Nodes"
      protocol    = egress.key
      from_port   = egress.value
      to_port     = egress.value
      self        = true
    }
  }

  # Security groups do not filter the VPC's DNS resolver and time service.
  dynamic "egress" {
    for_each = length(var.egress_cidrs) > 0 ? [80, 443] : []
    content {
      description = "Packages and Session Manager"
      protocol    = "tcp"
      from_port   = egress.value
      to_port     = egress.value
      cidr_blocks = var.egress_cidrs
    }
  }

  lifecycle {
    create_before_destroy = true
  }
}

# The interface outlives the instance, so a replaced node keeps the address that is in the seed
# lists, its certificate and the clients' settings. EC2 gives such an interface no public address.
resource "aws_network_interface" "node" {
  for_each = var.nodes

  subnet_id       = each.value.subnet_id
  security_groups = [aws_security_group.nodes.id]
  tags            = merge(var.tags, { Name = "${var.name}-${each.key}" })

  lifecycle {
    # An error instead of a replacement, which would hit all nodes if all subnets changed.
    ignore_changes = [subnet_id]

    postcondition {
      condition     = self.subnet_id == each.value.subnet_id
      error_message = "${each.key} cannot move to another subnet. Add a node there, and then remove this one."
    }
  }
}
