---
AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  Hosts for an Orlop cluster in three availability zones, and the inventory with which the Ansible
  playbooks install it. See docs/operating/ansible.md.

Metadata:
  cfn-lint:
    config:
      # cfn-lint 1.47 refuses Fn::ValueOf inside Fn::Equals, which CloudFormation allows in rules.
      ignore_checks: [E8004]

Parameters:
  ClusterName:
    Description: Name of the cluster.
    Type: String
    Default: orlop
    AllowedPattern: "[a-z][a-z0-9-]{0,31}"
  VpcId:
    Description: The VPC of the nodes.
    Type: AWS::EC2::VPC::Id
  Subnet1:
    Description: The private subnet of cache-1 and cache-4.
    Type: AWS::EC2::Subnet::Id
  Zone1:
    Description: The availability zone of Subnet1.
    Type: AWS::EC2::AvailabilityZone::Name
  Subnet2:
    Description: The private subnet of cache-2 and cache-5.
    Type: AWS::EC2::Subnet::Id
  Zone2:
    Description: The availability zone of Subnet2.
    Type: AWS::EC2::AvailabilityZone::Name
  Subnet3:
    Description: The private subnet of cache-3 and cache-6.
    Type: AWS::EC2::Subnet::Id
  Zone3:
    Description: The availability zone of Subnet3.
    Type: AWS::EC2::AvailabilityZone::Name

  ImageId:
    Description: A Debian or Ubuntu image. A change makes a new version of the launch template.
    Type: AWS::EC2::Image::Id
  RootDeviceName:
    Description: The image's RootDeviceName. With another name, its root volume is not encrypted.
    Type: String
    AllowedValues: [/dev/sda1, /dev/xvda]
  InstanceType:
    Description: A Nitro instance type. A change makes a new version of the launch template.
    Type: String
    Default: r7i.large
    AllowedPattern: '[a-z0-9-]+\.[a-z0-9-]+'
  KeyName:
    Description: The EC2 key pair with which Ansible logs in, also through Session Manager.
    Type: AWS::EC2::KeyPair::KeyName
  SshUser:
    Description: The image's login user, which is ubuntu on Ubuntu and admin on Debian.
    Type: String
    Default: ubuntu
    AllowedPattern: "[a-z_][a-z0-9_-]*"
  DataVolumeGiB:
    Description: Size of each node's data volume. It can grow, but not shrink.
    Type: Number
    Default: 64
    MinValue: 1
    MaxValue: 16384
  KmsKeyArn:
    Description: The key that encrypts the volumes; if empty, the account's key for EBS.
    Type: String
    Default: ""
    AllowedPattern: '(arn:aws[a-z-]*:kms:[a-z0-9-]+:\d{12}:key/[a-z0-9-]+)?'

  ClientCidr:
    Description: A network that may connect to port 7700.
    Type: String
    Default: ""
    AllowedPattern: '((\d{1,3}\.){3}\d{1,3}/([89]|[12]\d|3[0-2]))?'
    ConstraintDescription: must be empty, or an IPv4 network no larger than /8
  ClientSecurityGroupId:
    Description: A security group whose members may connect to port 7700.
    Type: String
    Default: ""
    AllowedPattern: "(sg-[0-9a-f]+)?"
  SshCidr:
    Description: A network that may connect to port 22. If empty, Ansible uses Session Manager.
    Type: String
    Default: ""
    AllowedPattern: '((\d{1,3}\.){3}\d{1,3}/([89]|[12]\d|3[0-2]))?'
    ConstraintDescription: must be empty, or an IPv4 network no larger than /8
  EgressCidr:
    Description: The network that nodes may reach on ports 80 and 443.
    Type: String
    Default: 0.0.0.0/0
    AllowedPattern: '(\d{1,3}\.){3}\d{1,3}/([12]?\d|3[0-2])'

  # The two ARNs end up in a shell command of the inventory, so their patterns must stay strict.
  AuthTokenSecretArn:
    Description: The secret whose text is the administrator's token.
    Type: String
    AllowedPattern: 'arn:aws[a-z-]*:secretsmanager:[a-z0-9-]+:\d{12}:secret:[A-Za-z0-9/_+=.@-]+'
    ConstraintDescription: must be the ARN of a secret in Secrets Manager
  ClusterKeysSecretArn:
    Description: The secret whose text is the cluster keys, one per line.
    Type: String
    AllowedPattern: 'arn:aws[a-z-]*:secretsmanager:[a-z0-9-]+:\d{12}:secret:[A-Za-z0-9/_+=.@-]+'
    ConstraintDescription: must be the ARN of a secret in Secrets Manager

  # Each instance names its own version of the launch template, so a new image replaces none.
  # CloudFormation creates a replacement before it deletes the old instance, which still has the
  # volume and the address. A replacement therefore takes two updates: to "vacant", and back.
  Node1:
    Description: >-
      The launch template version of cache-1, or "vacant" for its volume and address without an
      instance.
    Type: String
    Default: "1"
    AllowedPattern: '[1-9]\d*|vacant'
  Node2:
    Description: >-
      The launch template version of cache-2, or "vacant" for its volume and address without an
      instance.
    Type: String
    Default: "1"
    AllowedPattern: '[1-9]\d*|vacant'
  Node3:
    Description: >-
      The launch template version of cache-3, or "vacant" for its volume and address without an
      instance.
    Type: String
    Default: "1"
    AllowedPattern: '[1-9]\d*|vacant'
  Node4:
    Description: >-
      The launch template version of cache-4, or "vacant" for its volume and address without an
      instance, or "none".
    Type: String
    Default: none
    AllowedPattern: '[1-9]\d*|vacant|none'
  Node5:
    Description: >-
      The launch template version of cache-5, or "vacant" for its volume and address without an
      instance, or "none".
    Type: String
    Default: none
    AllowedPattern: '[1-9]\d*|vacant|none'
  Node6:
    Description: >-
      The launch template version of cache-6, or "vacant" for its volume and address without an
      instance, or "none".
    Type: String
    Default: none
    AllowedPattern: '[1-9]\d*|vacant|none'

Rules:
  ThreeZones:
    Assertions:
      - AssertDescription: Zone1, Zone2 and Zone3 must differ.
        Assert: !And
          - !Not [!Equals [!Ref Zone1, !Ref Zone2]]
          - !Not [!Equals [!Ref Zone1, !Ref Zone3]]
          - !Not [!Equals [!Ref Zone2, !Ref Zone3]]
  Subnets:
    Assertions:
      - AssertDescription: Subnet1 must be in VpcId and in Zone1.
        Assert: !And
          - !Equals [{"Fn::ValueOf": [Subnet1, VpcId]}, !Ref VpcId]
          - !Equals [{"Fn::ValueOf": [Subnet1, AvailabilityZone]}, !Ref Zone1]
      - AssertDescription: Subnet2 must be in VpcId and in Zone2.
        Assert: !And
          - !Equals [{"Fn::ValueOf": [Subnet2, VpcId]}, !Ref VpcId]
          - !Equals [{"Fn::ValueOf": [Subnet2, AvailabilityZone]}, !Ref Zone2]
      - AssertDescription: Subnet3 must be in VpcId and in Zone3.
        Assert: !And
          - !Equals [{"Fn::ValueOf": [Subnet3, VpcId]}, !Ref VpcId]
          - !Equals [{"Fn::ValueOf": [Subnet3, AvailabilityZone]}, !Ref Zone3]
  TwoSecrets:
    Assertions:
      - AssertDescription: ClusterKeysSecretArn must not be the secret of the token.
        Assert: !Not [!Equals [!Ref AuthTokenSecretArn, !Ref ClusterKeysSecretArn]]

Conditions:
  HasKmsKey: !Not [!Equals [!Ref KmsKeyArn, ""]]
  HasClientCidr: !Not [!Equals [!Ref ClientCidr, ""]]
  HasClientGroup: !Not [!Equals [!Ref ClientSecurityGroupId, ""]]
  HasSshCidr: !Not [!Equals [!Ref SshCidr, ""]]
  HasNode4: !Not [!Equals [!Ref Node4, none]]
  HasNode5: !Not [!Equals [!Ref Node5, none]]
  HasNode6: !Not [!Equals [!Ref Node6, none]]
  HasInstance1: !Not [!Equals [!Ref Node1, vacant]]
  HasInstance2: !Not [!Equals [!Ref Node2, vacant]]
  HasInstance3: !Not [!Equals [!Ref Node3, vacant]]
  HasInstance4: !And [!Condition HasNode4, !Not [!Equals [!Ref Node4, vacant]]]
  HasInstance5: !And [!Condition HasNode5, !Not [!Equals [!Ref Node5, vacant]]]
  HasInstance6: !And [!Condition HasNode6, !Not [!Equals [!Ref Node6, vacant]]]

Resources:
  SecurityGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Orlop nodes
      VpcId: !Ref VpcId
      SecurityGroupIngress:
        - !If
          - HasClientCidr
          - {IpProtocol: tcp, FromPort: 7700, ToPort: 7700, CidrIp: !Ref ClientCidr}
          - !Ref AWS::NoValue
        - !If
          - HasClientGroup
          - IpProtocol: tcp
            FromPort: 7700
            ToPort: 7700
            SourceSecurityGroupId: !Ref ClientSecurityGroupId
          - !Ref AWS::NoValue
        - !If
          - HasSshCidr
          - {IpProtocol: tcp, FromPort: 22, ToPort: 22, CidrIp: !Ref SshCidr}
          - !Ref AWS::NoValue
      # For packages and Session Manager. The VPC's DNS resolver and time service are not filtered.
      SecurityGroupEgress:
        - {IpProtocol: tcp, FromPort: 80, ToPort: 80, CidrIp: !Ref EgressCidr}
        - {IpProtocol: tcp, FromPort: 443, ToPort: 443, CidrIp: !Ref EgressCidr}
  ReplicationIngress:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !Ref SecurityGroup
      SourceSecurityGroupId: !Ref SecurityGroup
      IpProtocol: tcp
      FromPort: 7700
      ToPort: 7700
  ReplicationEgress:
    Type: AWS::EC2::SecurityGroupEgress
    Properties:
      GroupId: !Ref SecurityGroup
      DestinationSecurityGroupId: !Ref SecurityGroup
      IpProtocol: tcp
      FromPort: 7700
      ToPort: 7700
  GossipIngress:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !Ref SecurityGroup
      SourceSecurityGroupId: !Ref SecurityGroup
      IpProtocol: udp
      FromPort: 7701
      ToPort: 7701
  GossipEgress:
    Type: AWS::EC2::SecurityGroupEgress
    Properties:
      GroupId: !Ref SecurityGroup
      DestinationSecurityGroupId: !Ref SecurityGroup
      IpProtocol: udp
      FromPort: 7701
      ToPort: 7701

  # Not AmazonSSMManagedInstanceCore, which may also read every parameter of the account. The nodes
  # need no access to Secrets Manager: the control machine reads the secrets.
  Role:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: "sts:AssumeRole"}
      Policies:
        - PolicyName: session-manager
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action:
                  - ssm:UpdateInstanceInformation
                  - ssmmessages:CreateControlChannel
                  - ssmmessages:CreateDataChannel
                  - ssmmessages:OpenControlChannel
                  - ssmmessages:OpenDataChannel
                Resource: "*"
  InstanceProfile:
    Type: AWS::IAM::InstanceProfile
    Properties:
      Roles: [!Ref Role]

  LaunchTemplate:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateData:
        ImageId: !Ref ImageId
        InstanceType: !Ref InstanceType
        KeyName: !Ref KeyName
        IamInstanceProfile: {Arn: !GetAtt InstanceProfile.Arn}
        MetadataOptions: {HttpEndpoint: enabled, HttpTokens: required, HttpPutResponseHopLimit: 1}
        # Ansible writes the token, the cluster keys and the TLS key to this volume.
        BlockDeviceMappings:
          - DeviceName: !Ref RootDeviceName
            Ebs:
              VolumeType: gp3
              VolumeSize: 16
              Encrypted: true
              KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
        UserData:
          Fn::Base64: |
            #cloud-config
            # The files on the data volume outlive the instance, so their owner needs the same id on
            # every image. bootcmd runs before sshd starts, so before Ansible could create the user.
            bootcmd:
              - id orlop || useradd --uid 10001 -U -M -d /nonexistent -s /usr/sbin/nologin orlop

  # A node's interface and data volume outlive its instance. It thus keeps the address that is in
  # the seed lists, its certificate and the clients' settings. EC2 gives such an interface no public
  # address.
  Interface1:
    Type: AWS::EC2::NetworkInterface
    Properties:
      SubnetId: !Ref Subnet1
      GroupSet: [!Ref SecurityGroup]
  Volume1:
    Type: AWS::EC2::Volume
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      AvailabilityZone: !Ref Zone1
      VolumeType: gp3
      Size: !Ref DataVolumeGiB
      Encrypted: true
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-1-data"}]
  Instance1:
    Type: AWS::EC2::Instance
    Condition: HasInstance1
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref LaunchTemplate, Version: !Ref Node1}
      NetworkInterfaces: [{DeviceIndex: "0", NetworkInterfaceId: !Ref Interface1}]
      Volumes: [{Device: /dev/sdf, VolumeId: !Ref Volume1}]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-1"}]

  Interface2:
    Type: AWS::EC2::NetworkInterface
    Properties:
      SubnetId: !Ref Subnet2
      GroupSet: [!Ref SecurityGroup]
  Volume2:
    Type: AWS::EC2::Volume
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      AvailabilityZone: !Ref Zone2
      VolumeType: gp3
      Size: !Ref DataVolumeGiB
      Encrypted: true
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-2-data"}]
  Instance2:
    Type: AWS::EC2::Instance
    Condition: HasInstance2
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref LaunchTemplate, Version: !Ref Node2}
      NetworkInterfaces: [{DeviceIndex: "0", NetworkInterfaceId: !Ref Interface2}]
      Volumes: [{Device: /dev/sdf, VolumeId: !Ref Volume2}]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-2"}]

  Interface3:
    Type: AWS::EC2::NetworkInterface
    Properties:
      SubnetId: !Ref Subnet3
      GroupSet: [!Ref SecurityGroup]
  Volume3:
    Type: AWS::EC2::Volume
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      AvailabilityZone: !Ref Zone3
      VolumeType: gp3
      Size: !Ref DataVolumeGiB
      Encrypted: true
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-3-data"}]
  Instance3:
    Type: AWS::EC2::Instance
    Condition: HasInstance3
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref LaunchTemplate, Version: !Ref Node3}
      NetworkInterfaces: [{DeviceIndex: "0", NetworkInterfaceId: !Ref Interface3}]
      Volumes: [{Device: /dev/sdf, VolumeId: !Ref Volume3}]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-3"}]

  Interface4:
    Type: AWS::EC2::NetworkInterface
    Condition: HasNode4
    Properties:
      SubnetId: !Ref Subnet1
      GroupSet: [!Ref SecurityGroup]
  Volume4:
    Type: AWS::EC2::Volume
    Condition: HasNode4
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      AvailabilityZone: !Ref Zone1
      VolumeType: gp3
      Size: !Ref DataVolumeGiB
      Encrypted: true
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-4-data"}]
  Instance4:
    Type: AWS::EC2::Instance
    Condition: HasInstance4
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref LaunchTemplate, Version: !Ref Node4}
      NetworkInterfaces: [{DeviceIndex: "0", NetworkInterfaceId: !Ref Interface4}]
      Volumes: [{Device: /dev/sdf, VolumeId: !Ref Volume4}]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-4"}]

  Interface5:
    Type: AWS::EC2::NetworkInterface
    Condition: HasNode5
    Properties:
      SubnetId: !Ref Subnet2
      GroupSet: [!Ref SecurityGroup]
  Volume5:
    Type: AWS::EC2::Volume
    Condition: HasNode5
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      AvailabilityZone: !Ref Zone2
      VolumeType: gp3
      Size: !Ref DataVolumeGiB
      Encrypted: true
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-5-data"}]
  Instance5:
    Type: AWS::EC2::Instance
    Condition: HasInstance5
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref LaunchTemplate, Version: !Ref Node5}
      NetworkInterfaces: [{DeviceIndex: "0", NetworkInterfaceId: !Ref Interface5}]
      Volumes: [{Device: /dev/sdf, VolumeId: !Ref Volume5}]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-5"}]

  Interface6:
    Type: AWS::EC2::NetworkInterface
    Condition: HasNode6
    Properties:
      SubnetId: !Ref Subnet3
      GroupSet: [!Ref SecurityGroup]
  Volume6:
    Type: AWS::EC2::Volume
    Condition: HasNode6
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      AvailabilityZone: !Ref Zone3
      VolumeType: gp3
      Size: !Ref DataVolumeGiB
      Encrypted: true
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-6-data"}]
  Instance6:
    Type: AWS::EC2::Instance
    Condition: HasInstance6
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref LaunchTemplate, Version: !Ref Node6}
      NetworkInterfaces: [{DeviceIndex: "0", NetworkInterfaceId: !Ref Interface6}]
      Volumes: [{Device: /dev/sdf, VolumeId: !Ref Volume6}]
      Tags: [{Key: Name, Value: !Sub "${ClusterName}-cache-6"}]

Outputs:
  # Ansible runs the lookups on the control machine, so the stack holds only the ARNs.
  # - disk_require_zeros: a new encrypted volume does not read as zeros.
  # - firewall_enabled: the security group does this, and can admit other security groups.
  # - SSH remembers the host key by instance, since a replacement keeps the address.
  AnsibleInventory:
    Description: The hosts.yml for the playbooks in ansible/. It contains no secret.
    Value: !Sub
      - |
        orlop:
          hosts:
            ${Host1}
            ${Host2}
            ${Host3}
            ${Host4}
            ${Host5}
            ${Host6}
          vars:
            ansible_host: "{{ ${HostVariable} }}"
            ansible_ssh_common_args: "-o StrictHostKeyChecking=accept-new -o ${SshOption}"
            ansible_user: "${SshUser}"
            orlop_cluster_name: "${ClusterName}"
            orlop_auth_token: "{{ lookup('pipe', 'aws secretsmanager get-secret-value
              --region ${TokenRegion} --secret-id ${AuthTokenSecretArn}
              --query SecretString --output text') }}"
            orlop_cluster_keys: "{{ lookup('pipe', 'aws secretsmanager get-secret-value
              --region ${KeysRegion} --secret-id ${ClusterKeysSecretArn}
              --query SecretString --output text').split() }}"
            disk_device: "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{{
              aws_volume_id | replace('-', '') }}"
            disk_require_zeros: false
            firewall_enabled: false
      - TokenRegion: !Select [3, !Split [":", !Ref AuthTokenSecretArn]]
        KeysRegion: !Select [3, !Split [":", !Ref ClusterKeysSecretArn]]
        HostVariable: !If [HasSshCidr, orlop_address, aws_instance_id]
        SshOption: !If
          - HasSshCidr
          - HostKeyAlias={{ aws_instance_id }}
          - !Sub >-
            ProxyCommand='aws ssm start-session --region ${AWS::Region} --target %h
            --document-name AWS-StartSSHSession --parameters portNumber=%p'
        Host1: !If
          - HasInstance1
          - !Sub >-
            cache-1: {orlop_address: ${Interface1.PrimaryPrivateIpAddress}, orlop_zone: ${Zone1},
            aws_instance_id: ${Instance1}, aws_volume_id: ${Volume1}}
          - ""
        Host2: !If
          - HasInstance2
          - !Sub >-
            cache-2: {orlop_address: ${Interface2.PrimaryPrivateIpAddress}, orlop_zone: ${Zone2},
            aws_instance_id: ${Instance2}, aws_volume_id: ${Volume2}}
          - ""
        Host3: !If
          - HasInstance3
          - !Sub >-
            cache-3: {orlop_address: ${Interface3.PrimaryPrivateIpAddress}, orlop_zone: ${Zone3},
            aws_instance_id: ${Instance3}, aws_volume_id: ${Volume3}}
          - ""
        Host4: !If
          - HasInstance4
          - !Sub >-
            cache-4: {orlop_address: ${Interface4.PrimaryPrivateIpAddress}, orlop_zone: ${Zone1},
            aws_instance_id: ${Instance4}, aws_volume_id: ${Volume4}}
          - ""
        Host5: !If
          - HasInstance5
          - !Sub >-
            cache-5: {orlop_address: ${Interface5.PrimaryPrivateIpAddress}, orlop_zone: ${Zone2},
            aws_instance_id: ${Instance5}, aws_volume_id: ${Volume5}}
          - ""
        Host6: !If
          - HasInstance6
          - !Sub >-
            cache-6: {orlop_address: ${Interface6.PrimaryPrivateIpAddress}, orlop_zone: ${Zone3},
            aws_instance_id: ${Instance6}, aws_volume_id: ${Volume6}}
          - ""
  ClientUrls:
    Description: The URLs of the first three nodes. Clients learn the others from them.
    Value: !Join
      - ","
      - - !Sub wss://${Interface1.PrimaryPrivateIpAddress}:7700
        - !Sub wss://${Interface2.PrimaryPrivateIpAddress}:7700
        - !Sub wss://${Interface3.PrimaryPrivateIpAddress}:7700
  LatestVersion:
    Description: The launch template version with the current image, instance type and key pair.
    Value: !GetAtt LaunchTemplate.LatestVersionNumber
  SecurityGroupId:
    Description: The security group of the nodes, for further rules.
    Value: !Ref SecurityGroup
  RoleName:
    Description: The role of the instances, to which further policies can be attached.
    Value: !Ref Role
