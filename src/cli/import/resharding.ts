/**
 * Reads all keys of a Redis Cluster whose slots may be moving. SCAN lists every key that stays on
 * its server, so a key is missed only if it arrives at a master after the scan of that master has
 * begun. Masters are therefore scanned until none has received keys since the start of its scan.
 */

export const MAX_ROUNDS = 10;

/** A line of CLUSTER NODES. */
export interface ClusterNode {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  readonly flags: readonly string[];
  readonly epoch: string;
  readonly slots: ReadonlySet<number>;
}

/** A master's own account of itself. Other nodes learn of a change later. */
export interface MasterState extends Pick<ClusterNode, 'id' | 'epoch' | 'slots'> {
  /** The calls of RESTORE-ASKING, with which MIGRATE delivers a key. */
  readonly receivedKeys: number;
}

function slotsOf(fields: readonly string[]): Set<number> {
  const slots = new Set<number>();
  for (const field of fields) {
    // A slot in migration is in brackets, and gives NaN.
    const [first = Number.NaN, last = first] = field.split('-').map(Number);
    for (let slot = first; slot <= last; slot++) slots.add(slot);
  }
  return slots;
}

export function parseClusterNodes(text: string): ClusterNode[] {
  const lines = text.trim().split('\n');
  return lines.map((line) => {
    const [id = '', address = '', flags = '', , , , epoch = '', , ...slots] = line.split(' ');
    const [, host = '', port] = /^([^@,]*):(\d+)/.exec(address) ?? [];
    return { id, host, port: Number(port), flags: flags.split(','), epoch, slots: slotsOf(slots) };
  });
}

/** A master without slots can have keys: those of the first slot that migrates to it. */
export function mayHaveKeys({ flags, slots }: ClusterNode): boolean {
  const isReachable = !flags.some((flag) => /^(fail\??|noaddr|handshake)$/.test(flag));
  return flags.includes('master') && (slots.size > 0 || isReachable);
}

/** The epoch reveals a slot that left and came back without MIGRATE, and a failover. */
function mayHaveReceivedKeys(before: MasterState, now: MasterState): boolean {
  if (before.id !== now.id || before.epoch !== now.epoch) return true;
  if (before.receivedKeys !== now.receivedKeys) return true;
  return [...now.slots].some((slot) => !before.slots.has(slot));
}

/**
 * Yields the address of each master that is to be scanned before the next is requested. Returns
 * false if keys were still moving after `MAX_ROUNDS`.
 */
export async function* mastersToScan(
  readStates: () => Promise<ReadonlyMap<string, MasterState>>,
): AsyncGenerator<string, boolean> {
  const scanned = new Map<string, MasterState>();
  for (let round = 0; ; round++) {
    const due = [...(await readStates())].filter(([address, state]) => {
      const before = scanned.get(address);
      return before === undefined || mayHaveReceivedKeys(before, state);
    });
    if (due.length === 0 || round === MAX_ROUNDS) return due.length === 0;
    for (const [address, state] of due) {
      scanned.set(address, state);
      yield address;
    }
  }
}
