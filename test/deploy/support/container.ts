/**
 * Runs a command as in a container of the Orlop image, without a container runtime: in network and
 * mount namespaces of its own, on a read-only root, as another user. Needs root.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { packageRoot } from '../../../src/base/packageRoot.js';

/** A bridge without a route to other networks. The host has the address `.1`. */
export class Bridge {
  /** In the range that RFC 2544 reserves for tests. */
  readonly #subnet = `198.19.${randomInt(256)}`;
  readonly name = `orlop${process.pid}`;
  readonly hostIp = `${this.#subnet}.1`;
  #allocated = 1;

  constructor() {
    execFileSync('ip', ['link', 'add', this.name, 'type', 'bridge']);
    // Otherwise the bridge takes the lowest MAC address of its ports, which come and go.
    execFileSync('ip', ['link', 'set', this.name, 'address', '02:00:00:00:00:01', 'up']);
    execFileSync('ip', ['address', 'add', `${this.hostIp}/24`, 'dev', this.name]);
  }

  /** An address that has not been used before. */
  allocate(): string {
    return `${this.#subnet}.${++this.#allocated}`;
  }

  close(): void {
    execFileSync('ip', ['link', 'delete', this.name]);
  }
}

export interface Mount {
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
}

export interface ContainerSpec {
  readonly bridge: Bridge;
  readonly ip: string;
  /** An empty directory. */
  readonly root: string;
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly mounts: readonly Mount[];
  readonly uid: number;
  readonly gid: number;
  /** Shown to the process, but not enforced. */
  readonly memoryLimitBytes: number;
}

const PATH = '/opt/bin:/usr/sbin:/usr/bin';
/** The image's commands. */
const COMMANDS = { orlop: 'dist/src/main.js', 'orlop-healthcheck': 'deploy/image/healthcheck.mjs' };

function mountScript({ source, target, isReadOnly }: Mount): string {
  return `
    mkdir -p "$(dirname .${target})"
    if [ -d '${source}' ]; then mkdir -p .${target}; else touch .${target}; fi
    mount --bind -o ${isReadOnly ? 'ro' : 'rw'} '${source}' .${target}`;
}

function setupScript(spec: ContainerSpec): string {
  const { bridge, ip, root, uid, gid } = spec;
  const image = { '/usr': '/usr', '/opt/orlop': packageRoot(), '/opt/bin/node': process.execPath };
  const mounts = Object.entries(image).map(([target, source]) => {
    return { source, target, isReadOnly: true };
  });
  const commands = Object.entries(COMMANDS).map(([name, file]) => {
    return `printf '#!/bin/sh\\nexec node /opt/orlop/${file} "$@"\\n' > opt/bin/${name}`;
  });
  return `
    ip link add eth0 type veth peer name orlop$$ netns ${process.pid}
    nsenter --target ${process.pid} --net ip link set orlop$$ master ${bridge.name} up
    ip address add ${ip}/24 dev eth0; ip link set eth0 up; ip link set lo up
    umask 022; mount -t tmpfs -o mode=755 none '${root}'; cd '${root}'
    mkdir -p proc dev opt/bin; mount --rbind /proc proc; mount --rbind /dev dev
    for name in bin lib lib64; do ln -s usr/$name $name; done
    ${commands.join('\n')}
    chmod 755 opt/bin/*
    ${[...mounts, ...spec.mounts].map(mountScript).join('\n')}
    v1=sys/fs/cgroup/memory; v2=sys/fs/cgroup/$(sed -n 's/^0:://p' /proc/self/cgroup)
    mkdir -p $v1 $v2
    for file in $v1/memory.limit_in_bytes $v1/memory.soft_limit_in_bytes $v2/memory.max \\
      $v2/memory.high; do echo ${spec.memoryLimitBytes} > $file; done
    mount -o remount,ro '${root}'
    exec chroot --userspec=${uid}:${gid} . "$@"`;
}

export class Container {
  /** Standard output and error. */
  log = '';
  /** Resolves to the exit code, or to null after a fatal signal. */
  readonly exited: Promise<number | null>;
  readonly #spec: ContainerSpec;
  readonly #child: ChildProcess;

  constructor(spec: ContainerSpec) {
    this.#spec = spec;
    const args = ['--net', '--mount', 'sh', '-ec', setupScript(spec), '-', ...spec.command];
    const child = spawn('unshare', args, { env: { PATH, ...spec.env } });
    for (const output of [child.stdout, child.stderr]) {
      output.on('data', (chunk: Buffer) => {
        this.log += chunk;
      });
    }
    this.exited = once(child, 'close').then(() => child.exitCode);
    this.#child = child;
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  kill(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Like `kubectl exec`. Returns the output, and rejects if the command fails. */
  async exec(...command: string[]): Promise<string> {
    const { uid, gid, env } = this.#spec;
    const enter = ['--target', `${this.#child.pid}`, '--net', '--mount', '--root', '--wd'];
    const args = [...enter, `--setuid=${uid}`, `--setgid=${gid}`, ...command];
    return (await promisify(execFile)('nsenter', args, { env: { PATH, ...env } })).stdout;
  }
}
