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

run "malformed_values" {
  command = plan

  variables {
    name                      = "My cluster"
    vpc_id                    = "default"
    ami_id                    = "ubuntu"
    key_name                  = ""
    ssh_user                  = "{{ user }}"
    ssh_cidrs                 = ["10.0.0.1"]
    client_cidrs              = ["fd00::/64"]
    client_security_group_ids = ["applications"]
    extra_client_ports        = [22]
    egress_cidrs              = ["anywhere"]
    auth_token_secret_arn     = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:a; id"
    data_volume_gib           = 0.5
    kms_key_arn               = "alias/orlop"
  }

  expect_failures = [
    var.name,
    var.vpc_id,
    var.ami_id,
    var.key_name,
    var.ssh_user,
    var.ssh_cidrs,
    var.client_cidrs,
    var.client_security_group_ids,
    var.extra_client_ports,
    var.egress_cidrs,
    var.auth_token_secret_arn,
    var.data_volume_gib,
    var.kms_key_arn,
  ]
}

run "public_sources_two_zones_and_one_secret" {
  command = plan

  variables {
    client_cidrs            = ["10.0.1.0/24", "0.0.0.0/0"]
    ssh_cidrs               = ["0.0.0.0/1", "128.0.0.0/1"]
    cluster_keys_secret_arn = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:orlop/auth-token-AbCdEf"
    nodes = {
      cache-1 = { subnet_id = "subnet-0a", zone = "eu-west-1a" }
      cache-2 = { subnet_id = "subnet-0b", zone = "eu-west-1b" }
      cache-3 = { subnet_id = "subnet-0c", zone = "eu-west-1b" }
    }
  }

  expect_failures = [var.client_cidrs, var.ssh_cidrs, var.cluster_keys_secret_arn, var.nodes]
}

run "public_subnet_and_xen_instance" {
  command = plan

  override_data {
    target = data.aws_subnet.node
    values = { map_public_ip_on_launch = true }
  }

  override_data {
    target = data.aws_ec2_instance_type.node
    values = { hypervisor = "xen" }
  }

  expect_failures = [data.aws_subnet.node, data.aws_ec2_instance_type.node]
}
