/** The control machine: archives, inventory and vault, and running the playbooks. */
import { randomBytes } from 'node:crypto';
import {
  appendFileSync,
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { parse, stringify } from 'yaml';
import { packageFile } from '../../src/base/packageRoot.js';
import { blocksOf } from '../support/productionGuide.js';
import {
  addressOf,
  CLIENT,
  check,
  type Host,
  OUTSIDER,
  type Result,
  run,
  SSH_KEY,
  WORK,
} from './hosts.js';

const newSecret = (): string => randomBytes(32).toString('base64');
export const TOKEN = newSecret();
export const NEXT_TOKEN = newSecret();
export const CLUSTER_KEY = newSecret();
export const NEXT_CLUSTER_KEY = newSecret();
export const MONITOR_KEY = newSecret();
/** Grows with each generated secret that a test reads. */
export const SECRETS = [TOKEN, NEXT_TOKEN, CLUSTER_KEY, NEXT_CLUSTER_KEY, MONITOR_KEY];

export const NODEJS_ARCHIVE = join(WORK, 'nodejs.tar');
const PACKAGE = join(WORK, readdirSync(WORK).find((name) => name.endsWith('.tgz')) ?? '');
const INVENTORY = join(WORK, 'inventory');
const GROUP_VARS = join(INVENTORY, 'group_vars', 'orlop');
const VAULT_PASSWORD = join(WORK, 'vault-password');
export const SECRETS_DIR = join(INVENTORY, '.secrets');
const FIREWALL_FILE = join(WORK, 'firewall.yaml');
/** The output of all playbooks. It outlives the run, for reading after a failure. */
export const LOG = packageFile('reports', 'ansible.log');

export type Variables = Readonly<Record<string, unknown>>;

/** The variables of the recipe, which are also those of the example inventory. */
export const RECIPE = parse(blocksOf('Ansible')[1] ?? '');
export const SETTINGS = { ...RECIPE.orlop_settings, threads: 1, 'max-value': '1mb' };

export const USERS = {
  app: RECIPE.orlop_users.app,
  shop: { roles: ['shop'] },
  prometheus: { roles: ['monitor'], api_keys: ['{{ vault_monitor_key }}'] },
};

const groupVariables: Record<string, unknown> = {
  ansible_ssh_private_key_file: SSH_KEY,
  ansible_ssh_common_args: '-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null',
  orlop_package: PACKAGE,
  orlop_nodejs_source: 'archive',
  orlop_nodejs_archive: NODEJS_ARCHIVE,
  orlop_memory: '64mb',
  orlop_quotas: [{ ...RECIPE.orlop_quotas[0], size: '8mb' }],
  orlop_settings: SETTINGS,
  // The strictest mode, so that every playbook is tested with it.
  orlop_tls_client_auth: 'required',
  orlop_tls_clients: ['tests'],
  orlop_roles: { shop: [{ allow: ['read', 'write'], prefixes: ['shop:'] }] },
  orlop_users: USERS,
  orlop_firewall_file: FIREWALL_FILE,
  orlop_watchdog_seconds: 40,
  orlop_wait_seconds: 180,
  // The hosts cannot exceed this machine's hard limit.
  base_open_files: 4000,
  firewall_client_networks: [`${CLIENT}/32`],
  // The hosts share this machine's kernel.
  tuning_apply_now: false,
};

/** Changes group variables for all later runs. They override those of the example inventory. */
export function setVariables(variables: Variables): void {
  writeFileSync(join(GROUP_VARS, 'z.yml'), stringify(Object.assign(groupVariables, variables)));
}

export function setHosts(hosts: Partial<Record<Host, Variables>>): void {
  const entries = Object.entries(hosts).map(([host, variables]) => [
    host,
    { orlop_address: addressOf(host as Host), ...variables },
  ]);
  const vars = { ansible_host: '{{ orlop_address }}', ansible_user: 'admin' };
  const orlop = { hosts: Object.fromEntries(entries), vars };
  writeFileSync(join(INVENTORY, 'hosts.yml'), stringify({ orlop }));
}

export async function setUpControlMachine(): Promise<void> {
  mkdirSync(packageFile('reports'), { recursive: true });
  writeFileSync(LOG, '');
  mkdirSync(join(WORK, 'nodejs', 'bin'), { recursive: true });
  copyFileSync(process.execPath, join(WORK, 'nodejs', 'bin', 'node'));
  await check('tar', '-C', WORK, '-cf', NODEJS_ARCHIVE, 'nodejs');

  cpSync(packageFile('ansible', 'inventory'), INVENTORY, { recursive: true });
  setVariables({});
  writeFileSync(FIREWALL_FILE, stringify({ deny: [`${OUTSIDER}/32`] }));
  const vault = join(GROUP_VARS, 'vault.yml');
  const secrets = {
    vault_orlop_auth_token: TOKEN,
    vault_orlop_cluster_keys: [CLUSTER_KEY],
    vault_monitor_key: MONITOR_KEY,
    vault_next_token: NEXT_TOKEN,
    vault_next_cluster_key: NEXT_CLUSTER_KEY,
  };
  writeFileSync(vault, stringify(secrets));
  writeFileSync(VAULT_PASSWORD, newSecret());
  await check('ansible-vault', 'encrypt', '--vault-password-file', VAULT_PASSWORD, vault);
}

/** Decrypts a generated secret as an operator would. Fails if the file is not encrypted. */
export async function viewSecret(name: string): Promise<string> {
  const flags = ['--vault-password-file', VAULT_PASSWORD];
  const text = await check('ansible-vault', 'view', ...flags, join(SECRETS_DIR, name));
  // The last line of a PEM key can be too short to search for.
  SECRETS.push(...text.split('\n').filter((line) => line.length >= 32));
  return text;
}

/** Copies the server tarball with one file edited, and returns the path of the copy. */
export async function repack(
  name: string,
  file: string,
  edit: (text: string) => string,
): Promise<string> {
  const directory = join(WORK, name);
  mkdirSync(directory);
  await check('tar', '-C', directory, '-xzf', PACKAGE);
  const path = join(directory, 'package', file);
  writeFileSync(path, edit(readFileSync(path, 'utf8')));
  await check('tar', '-C', directory, '-cf', `${directory}.tar`, 'package');
  return `${directory}.tar`;
}

/** Runs a playbook with `-vvv --diff`, the options most likely to reveal a secret. */
async function runPlaybook(command: string, variables: Variables): Promise<Result> {
  const flags = ['-i', INVENTORY, '--vault-password-file', VAULT_PASSWORD, '-vvv', '--diff'];
  const result = await run(
    ['ansible-playbook', ...command.split(' '), ...flags, '-e', JSON.stringify(variables)],
    { cwd: packageFile('ansible'), env: { ...process.env, ANSIBLE_HOME: join(WORK, 'home') } },
  );
  appendFileSync(LOG, `\n$ ansible-playbook ${command}\n${result.output}`);
  return result;
}

/** The reports of the tasks that ended the play. */
function failuresIn(output: string): string {
  return (output.match(/^(fatal|failed): .*(\n( .*)?)*/gm) ?? []).join('\n');
}

/** Runs a playbook that must succeed, and returns the number of changes on each host. */
export async function play(command: string, variables: Variables = {}): Promise<number[]> {
  const { code, output } = await runPlaybook(command, variables);
  expect(code, failuresIn(output) || output.slice(-4000)).toBe(0);
  expect(output.match(/^\[DEPRECATION WARNING\].*/gm) ?? []).toEqual([]);
  return [...output.matchAll(/^cache-\d +: ok=\d+ +changed=(\d+)/gm)].map(([, n]) => Number(n));
}

/** Runs a playbook that must fail, and returns the reports of the failed tasks. */
export async function failingPlay(command: string, variables: Variables = {}): Promise<string> {
  const { code, output } = await runPlaybook(command, variables);
  expect(code, `${command} succeeded`).not.toBe(0);
  return failuresIn(output).replace(/\s+/g, ' ');
}

/** Samples the arguments of all processes, on the hosts too, and collects the distinct ones. */
export function watchProcesses(): ReadonlySet<string> {
  const seen = new Set<string>();
  const sample = (): void => {
    for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
      try {
        seen.add(readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' '));
      } catch {
        // The process has exited.
      }
    }
  };
  setInterval(sample, 200).unref();
  return seen;
}
