/** The security properties of the CloudFormation template, and what an update of it changes. */
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { packageFile } from '../../../src/base/packageRoot.js';
import { TOKEN_ARN } from '../support/awsAccount.js';
import {
  evaluateStack,
  type Resource,
  type Stack,
  userDataOf,
  type Values,
} from '../support/cloudFormation.js';

const SIX_NODES = { Node4: '1', Node5: '1', Node6: '1' };
const KMS_KEY = 'arn:aws:kms:eu-west-1:123456789012:key/k';

const ofType = ({ resources }: Stack, type: string): Resource[] =>
  Object.values(resources).filter(({ Type }) => Type === `AWS::${type}`);

function rulesOf(stack: Stack, direction: 'Ingress' | 'Egress'): string[] {
  const inline = ofType(stack, 'EC2::SecurityGroup').flatMap(
    ({ Properties }) => Properties[`SecurityGroup${direction}`] as Resource['Properties'][],
  );
  const separate = ofType(stack, `EC2::SecurityGroup${direction}`).map((rule) => rule.Properties);
  return [...separate, ...inline].map(
    ({ GroupId: _, IpProtocol, FromPort, ToPort, ...peer }) =>
      `${IpProtocol} ${FromPort}-${ToPort} ${Object.values(peer)}`,
  );
}

/** The resources that are created, changed or deleted by an update from the defaults. */
function changedBy(values: Values): string[] {
  const [before, after] = [evaluateStack().resources, evaluateStack(values).resources];
  return Object.keys({ ...before, ...after }).filter(
    (name) => !isDeepStrictEqual(before[name], after[name]),
  );
}

describe('the CloudFormation template', () => {
  const betweenNodes = ['tcp 7700-7700 SecurityGroup', 'udp 7701-7701 SecurityGroup'];

  it('admits only nodes by default, which may reach only each other and web servers', () => {
    expect(rulesOf(evaluateStack(), 'Ingress')).toEqual(betweenNodes);
    expect(rulesOf(evaluateStack(), 'Egress')).toEqual([
      ...betweenNodes,
      'tcp 80-80 0.0.0.0/0',
      'tcp 443-443 0.0.0.0/0',
    ]);
  });

  it('admits listed sources to their own port only', () => {
    const stack = evaluateStack({
      ClientCidr: '10.0.1.0/24',
      ClientSecurityGroupId: 'sg-01',
      SshCidr: '10.0.9.0/24',
    });
    expect(rulesOf(stack, 'Ingress')).toEqual([
      ...betweenNodes,
      'tcp 7700-7700 10.0.1.0/24',
      'tcp 7700-7700 sg-01',
      'tcp 22-22 10.0.9.0/24',
    ]);
  });

  it.each([
    ['ClientCidr', '0.0.0.0/0'],
    ['SshCidr', '128.0.0.0/1'],
    ['AuthTokenSecretArn', `${TOKEN_ARN}; id`],
    ['ClusterKeysSecretArn', TOKEN_ARN],
    ['Zone3', 'eu-west-1a'],
    ['Zone2', 'eu-west-1d'],
    ['VpcId', 'vpc-02'],
    ['Node3', 'none'],
    ['Node1', '$Latest'],
  ])('refuses %s=%s', (name, value) => {
    expect(() => evaluateStack({ [name]: value })).toThrow(name);
  });

  it.each([1, 2, 3, 4, 5, 6])('gives node %i its own address and encrypted volume', (node) => {
    const { resources, outputs } = evaluateStack({
      ...SIX_NODES,
      [`Node${node}`]: '7',
      KmsKeyArn: KMS_KEY,
    });
    const letter = 'abc'[(node - 1) % 3];
    // Exact, because another property could override the launch template or add a public address.
    expect(resources[`Instance${node}`]?.Properties).toEqual({
      LaunchTemplate: { LaunchTemplateId: 'LaunchTemplate', Version: '7' },
      NetworkInterfaces: [{ DeviceIndex: '0', NetworkInterfaceId: `Interface${node}` }],
      Volumes: [{ Device: '/dev/sdf', VolumeId: `Volume${node}` }],
      Tags: [{ Key: 'Name', Value: `orlop-cache-${node}` }],
    });
    expect(resources[`Interface${node}`]?.Properties).toEqual({
      SubnetId: `subnet-0${letter}`,
      GroupSet: ['SecurityGroup'],
    });
    expect(resources[`Volume${node}`]).toMatchObject({
      DeletionPolicy: 'Snapshot',
      UpdateReplacePolicy: 'Snapshot',
      Properties: { AvailabilityZone: `eu-west-1${letter}`, Encrypted: true, KmsKeyId: KMS_KEY },
    });
    expect(parse(outputs.AnsibleInventory ?? '').orlop.hosts[`cache-${node}`]).toEqual({
      orlop_address: `Interface${node}.PrimaryPrivateIpAddress`,
      orlop_zone: `eu-west-1${letter}`,
      aws_instance_id: `Instance${node}`,
      aws_volume_id: `Volume${node}`,
    });
  });

  it('requires IMDSv2 and encrypts the root volume', () => {
    expect(evaluateStack().resources.LaunchTemplate?.Properties.LaunchTemplateData).toMatchObject({
      MetadataOptions: { HttpTokens: 'required', HttpPutResponseHopLimit: 1 },
      BlockDeviceMappings: [{ DeviceName: '/dev/sda1', Ebs: { Encrypted: true } }],
    });
  });

  it('lets the role use only Session Manager', () => {
    const { AssumeRolePolicyDocument: _, ...grants } =
      evaluateStack().resources.Role?.Properties ?? {};
    expect(Object.keys(grants)).toEqual(['Policies']);
    expect(JSON.stringify(grants).match(/(?<=")(\w+:[\w*]+|\*)(?=")/g)).toEqual([
      'ssm:UpdateInstanceInformation',
      'ssmmessages:CreateControlChannel',
      'ssmmessages:CreateDataChannel',
      'ssmmessages:OpenControlChannel',
      'ssmmessages:OpenDataChannel',
      '*',
    ]);
  });

  it('resolves no secret, and has the user data of the Terraform module', () => {
    const stack = evaluateStack(SIX_NODES);
    expect(JSON.stringify(stack)).not.toContain('{{resolve:');
    expect(JSON.stringify(stack.resources)).not.toContain('secretsmanager');
    const userData = readFileSync(packageFile('deploy', 'terraform', 'user-data.yaml'), 'utf8');
    expect(userDataOf(stack)).toBe(userData);
  });

  it.each<[Values, string[]]>([
    [{ ImageId: 'ami-02', InstanceType: 'r7i.xlarge', KeyName: 'other' }, ['LaunchTemplate']],
    [{ Node2: 'vacant' }, ['Instance2']],
    [{ Node5: '1' }, ['Interface5', 'Volume5', 'Instance5']],
    [{ Node6: 'vacant' }, ['Interface6', 'Volume6']],
  ])('changes for %j only %j', (values, changed) => {
    expect(changedBy(values)).toEqual(changed);
  });
});
