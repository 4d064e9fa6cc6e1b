/**
 * The documented way from the AWS templates to a cluster: their inventory and user data, unchanged,
 * with the real playbooks. Test hosts stand in for the instances, and a script for the AWS CLI.
 * test/deploy/aws.nightly.test.ts shows that both templates produce this inventory.
 */
import { randomBytes } from 'node:crypto';
import { copyFileSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { packageFile } from '../../src/base/packageRoot.js';
import { AwsAccount } from '../deploy/support/awsAccount.js';
import { evaluateStack, userDataOf } from '../deploy/support/cloudFormation.js';
import {
  addressOf,
  bootHosts,
  check,
  DEVICE,
  type Host,
  invocationOf,
  run,
  SSH_KEY,
  ssh,
  WORK,
} from './hosts.js';

const TOKEN = randomBytes(32).toString('base64');
const CLUSTER_KEY = randomBytes(32).toString('base64');
const INVENTORY = join(WORK, 'inventory');
const NODES: readonly Host[] = ['cache-1', 'cache-2', 'cache-3'];
const SSH_DEFAULTS = '-o ControlMaster=auto -o ControlPersist=60s';
const account = new AwsAccount(join(WORK, 'account'));

function writeVariables(file: string, variables: object): void {
  mkdirSync(join(INVENTORY, file, '..'), { recursive: true });
  writeFileSync(join(INVENTORY, file), stringify(variables));
}

/** Does what EC2 and cloud-init do: gives the host an id, and runs the user data. */
async function launch(host: Host, id: string, address = addressOf(host)): Promise<void> {
  account.addInstance(id, address);
  for (const command of parse(userDataOf(evaluateStack())).bootcmd) await ssh(host, command);
}

/** Links the volume as udev does on EC2. The hosts share one device, so only cache-1 has it. */
async function attachVolume(host: Host): Promise<void> {
  const link = '/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol01';
  await ssh(host, `mkdir -p /dev/disk/by-id; ln -s ${DEVICE} ${link}`);
}

async function runSite(firstInstance: string): Promise<void> {
  const assigned = NODES.flatMap((host, index) => [
    [`Instance${index + 1}`, index === 0 ? firstInstance : `i-0${index + 1}`],
    [`Volume${index + 1}`, `vol-0${index + 1}`],
    [`Interface${index + 1}.PrimaryPrivateIpAddress`, addressOf(host)],
  ]);
  const { outputs } = evaluateStack({ SshUser: 'admin', ...Object.fromEntries(assigned) });
  writeFileSync(join(INVENTORY, 'hosts.yml'), outputs.AnsibleInventory ?? '');
  const { code, output } = await run(['ansible-playbook', '-i', INVENTORY, '-vvv', 'site.yml'], {
    cwd: packageFile('ansible'),
    env: { ...process.env, ...account.env, ANSIBLE_HOME: join(WORK, 'home') },
  });
  expect(code, output.slice(-6000)).toBe(0);
  expect([TOKEN, CLUSTER_KEY].filter((secret) => output.includes(secret))).toEqual([]);
}

async function expectCluster(): Promise<void> {
  const { nodes } = JSON.parse(await ssh('cache-2', 'orlop cluster status --json'));
  expect(nodes).toMatchObject(
    NODES.map((id, index) => ({ id, role: 'owner', zone: `eu-west-1${'abc'[index]}` })),
  );
}

beforeAll(async () => {
  await bootHosts();
  account.setSecrets(TOKEN, [CLUSTER_KEY]);
  mkdirSync(join(WORK, 'nodejs', 'bin'), { recursive: true });
  copyFileSync(process.execPath, join(WORK, 'nodejs', 'bin', 'node'));
  await check('tar', '-C', WORK, '-cf', join(WORK, 'nodejs.tar'), 'nodejs');
  writeVariables('group_vars/orlop/vars.yml', {
    orlop_package: join(WORK, readdirSync(WORK).find((name) => name.endsWith('.tgz')) ?? ''),
    orlop_memory: '64mb',
    orlop_users: { app: { roles: ['writer'] } },
    ansible_ssh_private_key_file: SSH_KEY,
    // The rest adapts to the test hosts, which have no network and share this machine's kernel.
    ansible_ssh_args: `${SSH_DEFAULTS} -o UserKnownHostsFile=${WORK}/known_hosts`,
    orlop_nodejs_source: 'archive',
    orlop_nodejs_archive: join(WORK, 'nodejs.tar'),
    orlop_settings: { threads: 1, 'max-value': '1mb' },
    base_open_files: 4000,
    tuning_apply_now: false,
  });
  for (const host of NODES.slice(1)) writeVariables(`host_vars/${host}.yml`, { disk_device: '' });
}, 900_000);

describe('the inventory of the AWS templates', () => {
  it('takes new instances to a cluster, through Session Manager', async () => {
    for (const [index, host] of NODES.entries()) await launch(host, `i-0${index + 1}`);
    await attachVolume('cache-1');
    await runSite('i-01');
    await expectCluster();
    expect(await ssh('cache-2', 'cat /etc/orlop/auth-token')).toBe(TOKEN);
    await ssh('cache-1', 'orlop set greeting hello');
  });

  it('brings a node back on a new instance, with its volume and no other restart', async () => {
    const invocations = (): Promise<string[]> => Promise.all(NODES.slice(1).map(invocationOf));
    const before = await invocations();
    await ssh('cache-1', 'echo kept > /var/lib/orlop/marker');
    await ssh('cache-1', 'systemctl stop orlop; umount /var/lib/orlop');
    await check('ip', '-n', 'cache-1', 'link', 'delete', 'eth0');

    // A newer image, on which the next free id of a system user is another one.
    await ssh('cache-4', 'useradd --system newcomer');
    await launch('cache-4', 'i-04', addressOf('cache-1'));
    await attachVolume('cache-4');
    await check('ip', '-n', 'cache-4', 'address', 'flush', 'dev', 'eth0');
    await check(
      'ip',
      '-n',
      'cache-4',
      'address',
      'add',
      `${addressOf('cache-1')}/24`,
      'dev',
      'eth0',
    );
    for (const host of NODES.slice(1)) await ssh(host, 'ip neighbor flush all');
    await check('ip', 'neighbor', 'flush', 'all');

    await runSite('i-04');
    await expectCluster();
    expect(await ssh('cache-1', 'cat /var/lib/orlop/marker')).toBe('kept');
    expect(await ssh('cache-1', 'orlop get greeting')).toBe('hello');
    expect(await invocations()).toEqual(before);
  });
});
