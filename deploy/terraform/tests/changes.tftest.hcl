# The runs share one state. A mocked provider plans no replacements, so they check that the
# attributes which would cause one do not change.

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

run "create" {
  variables {
    kms_key_arn = "arn:aws:kms:eu-west-1:123456789012:key/old"
  }
}

run "new_settings_reach_only_a_new_node" {
  command = plan

  variables {
    ami_id        = "ami-02"
    instance_type = "r7i.xlarge"
    key_name      = "successor"
    kms_key_arn   = "arn:aws:kms:eu-west-1:123456789012:key/new"
    nodes = {
      cache-0 = { subnet_id = "subnet-0c", zone = "eu-west-1c" }
      cache-1 = { subnet_id = "subnet-0a", zone = "eu-west-1a" }
      cache-2 = { subnet_id = "subnet-0b", zone = "eu-west-1b" }
      cache-3 = { subnet_id = "subnet-0c", zone = "eu-west-1c" }
    }
  }

  assert {
    condition = {
      for name, instance in aws_instance.node : name => join(" ", [
        instance.ami,
        instance.instance_type,
        instance.key_name,
        basename(instance.root_block_device[0].kms_key_id),
        basename(aws_ebs_volume.data[name].kms_key_id),
      ])
      } == {
      cache-0 = "ami-02 r7i.xlarge successor new new"
      cache-1 = "ami-01 r7i.large operator old old"
      cache-2 = "ami-01 r7i.large operator old old"
      cache-3 = "ami-01 r7i.large operator old old"
    }
    error_message = "Existing nodes must keep their settings, and the new node must get the new ones."
  }
}

run "a_node_cannot_move" {
  command = plan

  variables {
    nodes = {
      cache-1 = { subnet_id = "subnet-0d", zone = "eu-west-1a" }
      cache-2 = { subnet_id = "subnet-0b", zone = "eu-west-1b" }
      cache-3 = { subnet_id = "subnet-0c", zone = "eu-west-1c" }
    }
  }

  expect_failures = [aws_network_interface.node]
}
