/** The test hosts: booting them, and reaching them over SSH. run.sh provides the namespaces. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';

function required(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error('start these tests with: test/ansible/run.sh');
  return value;
}

export const WORK = required('TEST_WORK');
export const DEVICE = required('TEST_DEVICE');
export const SSH_KEY = join(WORK, 'key');
export const HOSTS = ['cache-1', 'cache-2', 'cache-3', 'cache-4'] as const;
export type Host = (typeof HOSTS)[number];

/** The two addresses of the control machine. Only the first is in the client network. */
export const CLIENT = '10.77.0.100';
export const OUTSIDER = '10.77.0.200';
export const POLLING = { timeout: 180_000, interval: 500 };

export const addressOf = (host: Host): string => `10.77.0.${HOSTS.indexOf(host) + 1}`;

export interface Result {
  readonly code: number | null;
  /** Standard output and standard error together. */
  readonly output: string;
}

export async function run(
  [command = '', ...args]: readonly string[],
  options: { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv } = {},
): Promise<Result> {
  const child = spawn(command, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
  }
  const [code] = await once(child, 'close');
  return { code, output };
}

/** Runs a command that must succeed, and returns its output. */
export async function check(...command: string[]): Promise<string> {
  const { code, output } = await run(command);
  expect(code, `${command.join(' ')}\n${output}`).toBe(0);
  return output.trim();
}

/** Runs a shell script as root, over a new SSH connection. */
export function ssh(host: Host, script: string, port = 22): Promise<string> {
  const options = ['StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'LogLevel=error'];
  return check(
    'ssh',
    ...options.flatMap((option) => ['-o', option]),
    ...['-i', SSH_KEY, '-p', String(port), `admin@${addressOf(host)}`],
    `sudo sh -ec '${script.replaceAll("'", `'\\''`)}'`,
  );
}

/** Identifies one run of a host's service: it changes with every restart. */
export async function invocationOf(host: Host): Promise<string> {
  return ssh(host, 'systemctl is-active -q orlop; systemctl show -P InvocationID orlop');
}

/** Tries a TCP connection. A closed port refuses it; a firewall drops it without an answer. */
export async function probe(host: Host, port: number, from: string): Promise<string> {
  const socket = connect({ host: addressOf(host), port, localAddress: from });
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(3_000) });
    return 'open';
  } catch (error) {
    return (error as Error).name === 'AbortError' ? 'dropped' : 'refused';
  } finally {
    socket.destroy();
  }
}

export async function bootHosts(): Promise<void> {
  // Keeps the state of `ip netns` and systemd-nspawn inside this mount namespace.
  await check('mount', '-t', 'tmpfs', 'tmpfs', '/run');
  await check('ip', 'link', 'set', 'lo', 'up');
  await check('ip', 'link', 'add', 'lan', 'up', 'type', 'bridge');
  for (const address of [CLIENT, OUTSIDER]) {
    await check('ip', 'address', 'add', `${address}/24`, 'dev', 'lan');
  }
  await check('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', SSH_KEY);
  for (const host of HOSTS) {
    const exited = run([packageFile('test', 'ansible', 'boot.sh'), host, addressOf(host)]);
    const failure = await Promise.race([
      exited.then(({ output }) => `${host} did not boot: ${output}`),
      vi.waitFor(() => ssh(host, 'true'), POLLING).then(() => undefined),
    ]);
    if (failure !== undefined) throw new Error(failure);
  }
}
