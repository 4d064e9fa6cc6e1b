variable "name" {
  description = "Name of the cluster, and prefix of the names of its resources."
  type        = string
  default     = "orlop"
  nullable    = false

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,31}$", var.name))
    error_message = "name must be 1 to 32 lowercase letters, digits and hyphens, with a letter first."
  }
}

variable "vpc_id" {
  description = "The VPC of the nodes."
  type        = string
  nullable    = false

  validation {
    condition     = can(regex("^vpc-[0-9a-f]+$", var.vpc_id))
    error_message = "vpc_id must be the id of a VPC, such as vpc-0123456789abcdef0."
  }
}

# A map, not a count and a list of subnets: adding or removing an entry then affects no other node.
variable "nodes" {
  description = "The private subnet of each node and that subnet's availability zone, by node name."
  type        = map(object({ subnet_id = string, zone = string }))
  nullable    = false

  validation {
    condition     = length(distinct([for node in var.nodes : node.zone])) >= 3
    error_message = "nodes must be in at least three availability zones."
  }

  validation {
    condition = alltrue([
      for name in keys(var.nodes) : can(regex("^[a-z][a-z0-9-]{0,62}$", name))
    ])
    error_message = "A node name must be 1 to 63 lowercase letters, digits and hyphens, with a letter first."
  }

  validation {
    condition = alltrue([
      for node in var.nodes : can(regex("^subnet-[0-9a-f]+$", node.subnet_id))
    ])
    error_message = "Each subnet_id must be the id of a subnet, such as subnet-0123456789abcdef0."
  }
}

variable "ami_id" {
  description = "A Debian or Ubuntu image. A change applies only to instances created afterwards."
  type        = string
  nullable    = false

  validation {
    condition     = can(regex("^ami-[0-9a-f]+$", var.ami_id))
    error_message = "ami_id must be the id of an image, such as ami-0123456789abcdef0."
  }
}

variable "instance_type" {
  description = "A Nitro instance type. A change applies only to instances created afterwards."
  type        = string
  default     = "r7i.large"
  nullable    = false
}

variable "key_name" {
  description = "The EC2 key pair with which Ansible logs in, also through Session Manager."
  type        = string
  nullable    = false

  validation {
    condition     = var.key_name != ""
    error_message = "key_name must name an EC2 key pair."
  }
}

variable "ssh_user" {
  description = "The image's login user: ubuntu on Ubuntu, admin on Debian."
  type        = string
  default     = "ubuntu"
  nullable    = false

  validation {
    condition     = can(regex("^[a-z_][a-z0-9_-]*$", var.ssh_user))
    error_message = "ssh_user must be a user name, such as ubuntu."
  }
}

variable "ssh_cidrs" {
  description = "IPv4 networks that may connect to port 22. With none, Ansible uses Session Manager."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition = alltrue([
      for cidr in var.ssh_cidrs : can(cidrnetmask(cidr)) && !can(regex("/0*[0-7]$", cidr))
    ])
    error_message = "ssh_cidrs must be IPv4 networks no larger than /8, such as 10.0.9.0/24."
  }
}

variable "client_cidrs" {
  description = "IPv4 networks that may connect to the client ports."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition = alltrue([
      for cidr in var.client_cidrs : can(cidrnetmask(cidr)) && !can(regex("/0*[0-7]$", cidr))
    ])
    error_message = "client_cidrs must be IPv4 networks no larger than /8, such as 10.0.1.0/24."
  }
}

variable "client_security_group_ids" {
  description = "Security groups whose members may connect to the client ports."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition = alltrue([
      for id in var.client_security_group_ids : can(regex("^sg-[0-9a-f]+$", id))
    ])
    error_message = "client_security_group_ids must be ids, such as sg-0123456789abcdef0."
  }
}

variable "extra_client_ports" {
  description = "TCP ports that clients may use besides 7700, such as resp-port, grpc-port and thrift-port."
  type        = set(number)
  default     = []
  nullable    = false

  validation {
    condition = alltrue([
      for port in var.extra_client_ports : port >= 1024 && port <= 65535 && port == floor(port)
    ])
    error_message = "extra_client_ports must be whole numbers from 1024 to 65535."
  }
}

variable "egress_cidrs" {
  description = "IPv4 networks that nodes may reach on ports 80 and 443, for packages and Session Manager."
  type        = list(string)
  default     = ["0.0.0.0/0"]
  nullable    = false

  validation {
    condition     = alltrue([for cidr in var.egress_cidrs : can(cidrnetmask(cidr))])
    error_message = "egress_cidrs must be IPv4 networks, such as 10.0.0.0/16."
  }
}

# The two ARNs end up in a shell command of the inventory, so their patterns must stay strict.
variable "auth_token_secret_arn" {
  description = "The Secrets Manager secret whose text is the administrator's token."
  type        = string
  nullable    = false

  validation {
    condition = can(regex(
      "^arn:aws[a-z-]*:secretsmanager:[a-z0-9-]+:[0-9]{12}:secret:[A-Za-z0-9/_+=.@-]+$",
      var.auth_token_secret_arn,
    ))
    error_message = "auth_token_secret_arn must be the ARN of a secret in Secrets Manager."
  }
}

variable "cluster_keys_secret_arn" {
  description = "The Secrets Manager secret whose text is the cluster keys, one per line."
  type        = string
  nullable    = false

  validation {
    condition = can(regex(
      "^arn:aws[a-z-]*:secretsmanager:[a-z0-9-]+:[0-9]{12}:secret:[A-Za-z0-9/_+=.@-]+$",
      var.cluster_keys_secret_arn,
    ))
    error_message = "cluster_keys_secret_arn must be the ARN of a secret in Secrets Manager."
  }

  validation {
    condition     = var.cluster_keys_secret_arn != var.auth_token_secret_arn
    error_message = "cluster_keys_secret_arn must not be the secret of the token."
  }
}

variable "data_volume_gib" {
  description = "Size of each node's data volume, in GiB. It can grow, but not shrink."
  type        = number
  default     = 64
  nullable    = false

  validation {
    condition = (
      var.data_volume_gib >= 1 && var.data_volume_gib <= 16384
      && var.data_volume_gib == floor(var.data_volume_gib)
    )
    error_message = "data_volume_gib must be a whole number from 1 to 16384."
  }
}

variable "kms_key_arn" {
  description = "The key that encrypts volumes created afterwards; by default the account's key for EBS."
  type        = string
  default     = null

  validation {
    condition = var.kms_key_arn == null || can(regex(
      "^arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/[a-z0-9-]+$", var.kms_key_arn,
    ))
    error_message = "kms_key_arn must be the ARN of a KMS key, not an alias or a key id."
  }
}

variable "tags" {
  description = "Tags for all resources."
  type        = map(string)
  default     = {}
  nullable    = false
}
