# Three nodes on Ubuntu 24.04, reached through Session Manager. See docs/operating/ansible.md.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.46"
    }
  }
}

variable "vpc_id" {
  description = "The VPC of the nodes."
  type        = string
}

variable "nodes" {
  description = "The private subnet of each node and that subnet's availability zone, by node name."
  type        = map(object({ subnet_id = string, zone = string }))
}

variable "key_name" {
  description = "The EC2 key pair with which Ansible logs in."
  type        = string
}

variable "client_security_group_ids" {
  description = "The security groups of the applications."
  type        = list(string)
}

# This data source reads only the description of a secret, not its value.
data "aws_secretsmanager_secret" "orlop" {
  for_each = toset(["auth-token", "cluster-keys"])
  name     = "orlop/${each.key}"
}

# Canonical's current image. A newer one changes no running node.
data "aws_ssm_parameter" "ubuntu" {
  name = "/aws/service/canonical/ubuntu/server/24.04/stable/current/amd64/hvm/ebs-gp3/ami-id"
}

module "orlop" {
  source = "../.."

  vpc_id                    = var.vpc_id
  nodes                     = var.nodes
  ami_id                    = data.aws_ssm_parameter.ubuntu.insecure_value
  key_name                  = var.key_name
  client_security_group_ids = var.client_security_group_ids
  auth_token_secret_arn     = data.aws_secretsmanager_secret.orlop["auth-token"].arn
  cluster_keys_secret_arn   = data.aws_secretsmanager_secret.orlop["cluster-keys"].arn
}

output "ansible_inventory" {
  description = "The hosts.yml for the playbooks in ansible/."
  value       = module.orlop.ansible_inventory
}

output "client_urls" {
  description = "The URL of each node."
  value       = module.orlop.client_urls
}
