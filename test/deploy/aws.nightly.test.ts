/**
 * The Terraform module with a mocked provider, the CloudFormation template under cfn-lint, and the
 * inventories of both under real Ansible. Nothing here talks to AWS.
 */
import { randomBytes } from 'node:crypto';
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { condaTools } from '../../bench/lib/condaTools.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { outputOf } from '../support/programs.js';
import { tempDir } from '../support/tempDir.js';
import { AwsAccount } from './support/awsAccount.js';
import { evaluateStack, TEMPLATE_FILE, type Values } from './support/cloudFormation.js';

const PROVIDER_VERSION = '6.46.0';
const TOKEN = randomBytes(32).toString('base64');
const KEYS = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')];

const work = tempDir();
// A copy, because `tofu init` writes a lock file and links into the module.
const module = join(work, 'terraform');
const plugins = join(work, 'plugins');
const account = new AwsAccount(join(work, 'account'));
const env = {
  ...process.env,
  ...account.env,
  PATH: `${work}:${account.env.PATH}`,
  ANSIBLE_HOME: work,
  TF_CLI_CONFIG_FILE: '/dev/null',
};
let tofuBin = '';

const run = (program: string, args: readonly string[], cwd = work) =>
  outputOf([program, ...args], { cwd, env });

const tofu = (command: string, cwd = module): Promise<string> =>
  run(join(tofuBin, 'tofu'), [...command.split(' '), '-no-color'], cwd);

async function ansible(program: string, ...args: string[]): Promise<string> {
  const script = 'source ../test/ansible/tools.sh && exec "$@"';
  return run('bash', ['-c', script, 'bash', program, ...args], packageFile('ansible'));
}

/** The mocked provider gives all interfaces the same random text for an address. */
function withAddresses(inventory: string): string {
  let count = 0;
  return inventory.replace(/(?<="orlop_address": ")\w+/g, () => `10.0.${++count}.10`);
}

/** The module's inventory in each run of security.tftest.hcl, by the name of the run. */
async function terraformInventories(): Promise<Values> {
  const output = await tofu('test -filter=tests/security.tftest.hcl -verbose -json');
  const states = output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .filter(({ type }) => type === 'test_state');
  return Object.fromEntries(
    states.map((state) => [
      state['@testrun'],
      withAddresses(state.test_state.values.outputs.ansible_inventory.value),
    ]),
  );
}

beforeAll(async () => {
  tofuBin = await condaTools('tofu', [
    'opentofu=1.11.5',
    `terraform-provider-aws=${PROVIDER_VERSION}`,
  ]);
  // The package files the provider under Terraform's registry, where OpenTofu does not look.
  const registry = join(tofuBin, '..', 'plugins', 'registry.terraform.io');
  const provider = join(plugins, 'registry.opentofu.org', 'hashicorp', 'aws');
  const platform = `linux_${process.arch === 'x64' ? 'amd64' : process.arch}`;
  mkdirSync(join(provider, PROVIDER_VERSION), { recursive: true });
  symlinkSync(
    join(registry, 'hashicorp', 'aws', PROVIDER_VERSION, platform),
    join(provider, PROVIDER_VERSION, platform),
  );
  cpSync(packageFile('deploy', 'terraform'), module, { recursive: true });
  await tofu(`init -plugin-dir=${plugins}`);
}, 900_000);

describe('the Terraform module', () => {
  it('is formatted', async () => {
    expect(await tofu('fmt -check -diff -recursive')).toBe('');
  });

  it('is valid, as is its example', async () => {
    const example = join(module, 'examples', 'ubuntu');
    await tofu(`init -plugin-dir=${plugins}`, example);
    for (const directory of [module, example]) {
      expect(await tofu('validate', directory)).toContain('The configuration is valid.');
    }
  });

  it('passes its tests with a mocked provider', async () => {
    expect(await tofu('test')).toMatch(/Success! [1-9]\d* passed, 0 failed/);
  });
});

describe('the CloudFormation template', () => {
  it('passes cfn-lint', async () => {
    const bin = await condaTools('cfn-lint', ['cfn-lint=1.47.1']);
    // The package's own command does not start.
    const main = ['-c', 'from cfnlint.runner import main; main()'];
    const args = [...main, '--include-checks', 'I', '--template', TEMPLATE_FILE];
    expect(await run(join(bin, 'python'), args)).toBe('');
  });
});

describe('the inventories', () => {
  let inventories: Values = {};

  beforeAll(async () => {
    inventories = await terraformInventories();
    // The role's checks of the host itself would fail on this machine, which is no node.
    writeFileSync(join(work, 'systemctl'), '#!/bin/sh\necho LoadState=not-found\n', {
      mode: 0o755,
    });
  }, 900_000);

  /** Runs the role's own validation, which stops the play at a wrong or unknown variable. */
  async function preflight(inventory: string): Promise<string> {
    const [hosts, playbook] = [join(work, 'hosts.yml'), join(work, 'preflight.yml')];
    const role = { name: packageFile('ansible', 'roles', 'orlop'), tasks_from: 'preflight' };
    const that = [
      `orlop_auth_token == '${TOKEN}'`,
      `orlop_cluster_keys == ${JSON.stringify(KEYS)}`,
    ];
    const tasks = [{ import_role: role }, { assert: { that, quiet: true } }];
    writeFileSync(hosts, inventory);
    writeFileSync(playbook, stringify([{ hosts: 'orlop', gather_facts: false, tasks }]));
    const host = {
      ansible_connection: 'local',
      ansible_python_interpreter: '{{ ansible_playbook_python }}',
      ansible_facts: { os_family: 'Debian', service_mgr: 'systemd' },
      _orlop_local_addresses: { stdout: '{{ orlop_address }}' },
    };
    return ansible('ansible-playbook', '-i', hosts, '-e', JSON.stringify(host), playbook);
  }

  it.each<[string, Values]>([
    ['defaults', {}],
    ['listed_sources', { SshCidr: '10.0.9.0/24' }],
  ])('of the module and the template are the same to Ansible: %s', async (name, parameters) => {
    const fromModule = inventories[name] ?? '';
    const assigned = Object.values<Values>(parse(fromModule).orlop.hosts).flatMap((host, index) => [
      [`Instance${index + 1}`, host.aws_instance_id],
      [`Volume${index + 1}`, host.aws_volume_id],
      [`Interface${index + 1}.PrimaryPrivateIpAddress`, host.orlop_address],
    ]);
    const { outputs } = evaluateStack({ ...parameters, ...Object.fromEntries(assigned) });
    const listings = [];
    for (const inventory of [fromModule, outputs.AnsibleInventory ?? '']) {
      const file = join(work, 'hosts.yml');
      writeFileSync(file, inventory);
      listings.push(JSON.parse(await ansible('ansible-inventory', '-i', file, '--list')));
    }
    expect(listings[0].orlop.hosts).toEqual(['cache-1', 'cache-2', 'cache-3']);
    expect(listings[1]).toEqual(listings[0]);
  });

  it("pass the role's validation, with the secrets from Secrets Manager", async () => {
    account.setSecrets(TOKEN, KEYS);
    const output = await preflight(inventories.defaults ?? '');
    expect(output.match(/^cache-\d +: ok=[1-9].* failed=0/gm)).toHaveLength(3);
  });

  it('fail that validation if a secret is malformed', async () => {
    account.setSecrets(TOKEN, ['{"key":"value"}']);
    await expect(preflight(inventories.defaults ?? '')).rejects.toThrow(
      'orlop_cluster_keys must list',
    );
  });
});
