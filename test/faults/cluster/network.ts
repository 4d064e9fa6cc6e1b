/**
 * A virtual network. Each node runs in its own network namespace, and a bridge connects them to the
 * test process, which has the first address and can always reach every node.
 *
 *   node 1 ── eth0 ─┐
 *   node 2 ── eth0 ─┼─ bridge ── the test
 *   node 3 ── eth0 ─┘
 *
 * Partitions use nftables: each namespace drops and counts packets from the other side. The count
 * proves that the partition affected traffic.
 */
import { execFileSync, spawnSync } from 'node:child_process';

const PREFIX = 'orlop-';
/** Devices outlive their namespace briefly, so each network uses unique names. */
let networks = 0;

export const PORT = 7700;
export const GOSSIP_PORT = 7701;

/** The nftables expression for each kind of traffic that a fault can drop. */
const TRAFFIC = {
  all: '',
  udp: 'meta l4proto udp',
  /** The connections that the sender opens. Those that the receiver opens still work. */
  tcp: `tcp dport ${PORT}`,
  /** As on a path with a smaller MTU, whose ICMP messages are lost. */
  large: 'meta length > 1200',
};
export type Traffic = keyof typeof TRAFFIC;

/** The nodes on one side of a partition. */
export type Side = readonly number[];

/** Stands for the test process in place of a node, as a sender. */
export const TEST_PROCESS = -1;

/** The same in every network of this process. */
export function addressOf(n: number): string {
  return `10.${64 + ((process.pid >> 8) & 63)}.${process.pid & 255}.${n + 2}`;
}

function ip(...args: string[]): string {
  return execFileSync('ip', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

/** The reason this machine cannot create such a network, or undefined. */
export function networkProblem(): string | undefined {
  if (process.getuid?.() !== 0) return 'network namespaces require root';
  for (const [tool, flag] of [['ip', '-V'] as const, ['nft', '--version'] as const]) {
    if (spawnSync(tool, [flag]).status !== 0) return `${tool} is not installed`;
  }
  const name = `${PREFIX}${process.pid}-try`;
  const created = spawnSync('ip', ['netns', 'add', name], { encoding: 'utf8' });
  if (created.status !== 0) return `cannot create a network namespace: ${created.stderr.trim()}`;
  const rules = spawnSync('ip', ['netns', 'exec', name, 'nft', 'add', 'table', 'inet', 'try']);
  spawnSync('ip', ['netns', 'del', name]);
  return rules.status === 0 ? undefined : 'nftables is not usable';
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

/** Removes namespaces and bridges leaked by killed test runs. */
function removeLeaked(): void {
  for (const line of ip('netns', 'list').split('\n')) {
    const [, pid] = /^orlop-(\d+)-/.exec(line) ?? [];
    if (pid === undefined || isAlive(Number(pid))) continue;
    ip('netns', 'del', line.split(' ')[0] ?? '');
  }
  for (const [, name = '', pid] of ip('-br', 'link').matchAll(/^(ob(\d+)x\d+)/gm)) {
    if (!isAlive(Number(pid))) spawnSync('ip', ['link', 'del', name]);
  }
}

export class Network {
  /** When a fault last began or ended, from `performance.now`. */
  changedMs = 0;
  readonly #serial = networks++;
  readonly #bridge = `ob${process.pid}x${this.#serial}`;
  readonly #count: number;
  /** The pairs `sender receiver` between which some TCP packets are dropped. */
  readonly #broken = new Set<string>();
  #isPartitioned = false;
  #open = true;
  readonly #atExit = (): void => this.close();

  /** Creates a network for nodes 0 to `count - 1`. */
  constructor(count: number) {
    this.#count = count;
    removeLeaked();
    process.once('exit', this.#atExit);
    try {
      ip('link', 'add', this.#bridge, 'type', 'bridge');
      ip('addr', 'add', `${addressOf(TEST_PROCESS)}/24`, 'dev', this.#bridge);
      ip('link', 'set', this.#bridge, 'up');
      for (let n = 0; n < count; n++) this.#addNode(n);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  #addNode(n: number): void {
    const [namespace, veth] = [this.#namespace(n), this.#veth(n)];
    ip('netns', 'add', namespace);
    ip('link', 'add', veth, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', namespace);
    ip('link', 'set', veth, 'master', this.#bridge, 'up');
    ip('-n', namespace, 'addr', 'add', `${addressOf(n)}/24`, 'dev', 'eth0');
    for (const device of ['eth0', 'lo']) ip('-n', namespace, 'link', 'set', device, 'up');
  }

  #namespace(n: number): string {
    return `${PREFIX}${process.pid}-${this.#serial}-${n}`;
  }

  #veth(n: number): string {
    return `on${process.pid}x${this.#serial}n${n}`;
  }

  /** The command prefix that runs a program in the node's namespace. */
  enter(n: number): string[] {
    // `ip netns exec` would mount a new /sys, in which a node cannot see its memory limit.
    return ['nsenter', `--net=/var/run/netns/${this.#namespace(n)}`];
  }

  /** Partitions the sides from each other, in both directions. */
  partition(sides: readonly Side[]): void {
    for (const side of sides) this.block(sides.filter((other) => other !== side).flat(), side);
  }

  /** Drops the packets from `senders` to `receivers`, but not those in the other direction. */
  block(senders: Side, receivers: Side, traffic: Traffic = 'all'): void {
    this.#isPartitioned = true;
    this.changedMs = performance.now();
    for (const n of receivers) {
      if (traffic !== 'udp') for (const m of senders) this.#broken.add(`${m} ${n}`);
      const drops = senders.map((m) => `ip saddr ${addressOf(m)} ${TRAFFIC[traffic]} counter drop`);
      const chain = `chain in { type filter hook input priority 0; ${drops.join('; ')}; };`;
      ip('netns', 'exec', this.#namespace(n), 'nft', `table inet cut { ${chain} }`);
    }
  }

  /** Drops all packets from and to a node, also those of the test process. */
  isolate(n: number): void {
    this.#isPartitioned = true;
    this.changedMs = performance.now();
    for (let m = 0; m < this.#count; m++) if (m !== n) this.#broken.add(`${m} ${n}`);
    const chains = ['input', 'output'].map(
      (hook) => `chain ${hook} { type filter hook ${hook} priority 0; counter drop; };`,
    );
    ip('netns', 'exec', this.#namespace(n), 'nft', `table inet cut { ${chains.join(' ')} }`);
  }

  /** Whether TCP works between two nodes in both directions. Nodes can do without UDP. */
  areLinked(m: number, n: number): boolean {
    return !this.#broken.has(`${m} ${n}`) && !this.#broken.has(`${n} ${m}`);
  }

  /** Sends the connections that node `n` opens to a port of node `m` to the test process. */
  redirect(n: number, m: number, port: number, toPort: number): void {
    const target = `${addressOf(TEST_PROCESS)}:${toPort}`;
    const rule = `ip daddr ${addressOf(m)} tcp dport ${port} dnat to ${target}`;
    const chain = `chain output { type nat hook output priority 0; ${rule}; };`;
    ip('netns', 'exec', this.#namespace(n), 'nft', `table ip redirects { ${chain} }`);
  }

  /** Removes the partition and returns the number of packets it dropped. */
  heal(): number {
    if (!this.#isPartitioned) return 0;
    this.#isPartitioned = false;
    this.changedMs = performance.now();
    this.#broken.clear();
    let dropped = 0;
    for (let n = 0; n < this.#count; n++) {
      const args = ['netns', 'exec', this.#namespace(n), 'nft'];
      const { stdout } = spawnSync('ip', [...args, 'list', 'table', 'inet', 'cut']);
      for (const [, packets] of String(stdout).matchAll(/packets (\d+)/g)) {
        dropped += Number(packets);
      }
      spawnSync('ip', [...args, 'delete', 'table', 'inet', 'cut']);
    }
    return dropped;
  }

  /** Tears down the network. Its nodes must have exited. */
  close(): void {
    if (!this.#open) return;
    this.#open = false;
    process.off('exit', this.#atExit);
    for (let n = 0; n < this.#count; n++) {
      spawnSync('ip', ['link', 'del', this.#veth(n)]);
      spawnSync('ip', ['netns', 'del', this.#namespace(n)]);
    }
    spawnSync('ip', ['link', 'del', this.#bridge]);
  }
}
