data "aws_ec2_instance_type" "node" {
  instance_type = var.instance_type

  lifecycle {
    postcondition {
      condition     = self.hypervisor != "xen"
      error_message = "instance_type must be a Nitro type: the inventory names the data volume by its NVMe id."
    }
  }
}

resource "aws_instance" "node" {
  for_each = var.nodes

  ami                  = var.ami_id
  instance_type        = var.instance_type
  key_name             = var.key_name
  iam_instance_profile = aws_iam_instance_profile.node.name
  user_data            = file("${path.module}/user-data.yaml")
  tags                 = merge(var.tags, { Name = "${var.name}-${each.key}" })

  primary_network_interface {
    network_interface_id = aws_network_interface.node[each.key].id
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  # Ansible writes the token, the cluster keys and the TLS key to this volume.
  root_block_device {
    volume_type = "gp3"
    volume_size = 16
    encrypted   = true
    kms_key_id  = var.kms_key_arn
    tags        = merge(var.tags, { Name = "${var.name}-${each.key}-root" })
  }

  # The agent of Session Manager retries only slowly if its first attempt is refused.
  depends_on = [aws_iam_role_policy.session_manager]

  lifecycle {
    # A change of any of these would replace or stop all instances at once. It takes effect when
    # an instance is replaced with -replace.
    ignore_changes = [ami, instance_type, key_name, user_data, root_block_device[0].kms_key_id]
  }
}

resource "aws_ebs_volume" "data" {
  for_each = var.nodes

  availability_zone = each.value.zone
  type              = "gp3"
  size              = var.data_volume_gib
  encrypted         = true
  kms_key_id        = var.kms_key_arn
  final_snapshot    = true
  tags              = merge(var.tags, { Name = "${var.name}-${each.key}-data" })

  lifecycle {
    # A change of either would replace the volumes with empty ones.
    ignore_changes = [availability_zone, kms_key_id]
  }
}

resource "aws_volume_attachment" "data" {
  for_each = var.nodes

  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.data[each.key].id
  instance_id = aws_instance.node[each.key].id

  # The node then drains and flushes its data log, and the file system is unmounted.
  stop_instance_before_detaching = true
}
