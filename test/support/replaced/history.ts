/**
 * The promise of the cache: no read returns a value that an acknowledged write has replaced,
 * deleted or let expire. A miss is always right. There are three exceptions, each in one method:
 *
 *   #isCutOff    a reader that is cut off from the master
 *   #isLagging   the lag between regions
 *   #isLost      a write that no surviving node ever had
 *
 * The history has only what clients and an operator can see, so it serves simulated and real nodes
 * alike. Every written value is unique, and the requests for a key may overlap.
 */

/** A `stop` is orderly. A `wipe` is a kill that also loses the data directory. */
export type Fault = 'stop' | 'kill' | 'wipe' | 'freeze' | 'cut';

/** A request, as its client has seen it. */
export interface Operation {
  /** `append` adds an element to a list, and `touch` gives a key another TTL. */
  readonly kind: 'read' | 'set' | 'append' | 'touch' | 'delete' | 'clear';
  /** Absent for a clear. */
  readonly key?: string;
  readonly value?: string;
  readonly ttlMs?: number | undefined;
  readonly via: string;
  readonly region: number;
  /** The protocol and the options, for messages. */
  readonly how: string;
  readonly sentMs: number;
  /** Infinite until a response says what has happened. */
  endedMs: number;
  /** `missed`: it needed a key, and found none. `refused`: another condition was not met. */
  outcome: 'unknown' | 'done' | 'missed' | 'refused';
  /** The values that a read has returned, or the one whose version a write has matched. */
  seen: readonly string[];
  version?: bigint | undefined;
}

/** Some nodes of a region are away. */
export interface Outage {
  readonly kind: Fault;
  readonly nodes: readonly string[];
  readonly region: number;
  /** The number of members that the region has. */
  readonly members: number;
  readonly fromMs: number;
  /** When they were started, thawed or reconnected. */
  backMs: number;
  /** When they had caught up. */
  untilMs: number;
}

export interface Timing {
  /** The longest time that a write needs to reach the other owners of its key. */
  readonly lagMs: number;
  /** The longest time until the keys of a failed master have another. */
  readonly failoverMs: number;
}

/** Regions order two changes of an expiry no more finely than this. */
const REGION_RESOLUTION_MS = 130;
/** Nodes count whole milliseconds. */
const ROUNDING_MS = 2;

function describe({ kind, value, ttlMs, how, via, sentMs, endedMs, outcome }: Operation): string {
  const what = [kind, value, ttlMs && `for ${ttlMs} ms`].filter(Boolean).join(' ');
  return `${what} (${how}) via ${via} at ${sentMs.toFixed(1)}–${endedMs.toFixed(1)}: ${outcome}`;
}

const nodesOf = (outages: readonly Outage[]): Set<string> =>
  new Set(outages.flatMap(({ nodes }) => nodes));

/** A clear is meant for one region. A write that has found no key there has replaced nothing. */
const isLocal = ({ kind, outcome }: Operation): boolean => kind === 'clear' || outcome === 'missed';

export class History {
  readonly operations: Operation[] = [];
  readonly outages: Outage[] = [];
  /** The times at which every region has reported that it lacks no write of another. */
  readonly syncedMs: number[] = [];
  readonly #timing: Timing;
  readonly #replicas: number;

  constructor(timing: Timing, replicas: number) {
    this.#timing = timing;
    this.#replicas = replicas;
  }

  #outagesDuring({ region, sentMs, endedMs }: Operation): Outage[] {
    return this.outages.filter(
      (it) => it.region === region && it.fromMs <= endedMs && sentMs <= it.untilMs,
    );
  }

  /**
   * The outages that keep a request from the nodes that are away. Its node may need a moment to
   * notice their return. One that has itself only just returned must wait for them instead.
   */
  #outagesBefore(request: Operation): Outage[] {
    const outages = this.#outagesDuring(request);
    const own = outages.filter(({ kind, nodes }) => kind !== 'cut' && nodes.includes(request.via));
    return outages.filter(({ backMs }) => {
      const hasSeenReturn = !own.some((it) => backMs <= it.backMs && it.backMs <= request.sentMs);
      return request.sentMs < backMs + (hasSeenReturn ? this.#timing.failoverMs : 0);
    });
  }

  /**
   * A reader that reaches no majority has no master. While a failed master has no successor,
   * another owner serves, and may lag behind a third.
   */
  #isCutOff(reader: Operation, write: Operation): boolean {
    const { lagMs, failoverMs } = this.#timing;
    const outages = this.#outagesBefore(reader);
    const away = [...nodesOf(outages)].filter((id) => id !== reader.via);
    return outages.some(({ kind, nodes, members, fromMs }) => {
      if (members === 1) return false;
      if (2 * away.length >= members || (kind === 'cut' && nodes.includes(reader.via))) return true;
      const isFailingOver = kind !== 'stop' && reader.sentMs < fromMs + failoverMs;
      return isFailingOver && reader.sentMs < write.endedMs + lagMs;
    });
  }

  #isLagging(reader: Operation, write: Operation): boolean {
    if (reader.region === write.region) return false;
    return !this.syncedMs.some((ms) => write.endedMs < ms && ms <= reader.sentMs);
  }

  /**
   * A node that is away has not survived, until it is back. A write leaves its process before the
   * answer does, so only a cut can stop it on its way to the other owners, if they are there.
   */
  #isLost(write: Operation, reader: Operation): boolean {
    if (reader.region !== write.region) return false;
    const now = this.#outagesBefore(reader);
    const isStopped = ({ kind, nodes, fromMs, backMs }: Outage): boolean =>
      kind === 'cut' &&
      write.sentMs < backMs + this.#timing.failoverMs &&
      fromMs < write.endedMs + this.#timing.lagMs &&
      (write.sentMs <= fromMs || nodes.includes(write.via));
    if (now.some((it) => it.members > 1 && isStopped(it))) return true;
    const missing = nodesOf(this.#outagesDuring(write).filter((it) => it.fromMs < write.sentMs));
    const gone = [...nodesOf(now)].filter((id) => !missing.has(id) && id !== reader.via);
    return gone.length >= Math.max(1, this.#replicas - missing.size);
  }

  /** Whether an exception allows that a request does not see an acknowledged write. */
  #mayMiss(reader: Operation, write: Operation): boolean {
    if (reader.region !== write.region && isLocal(write)) return true;
    return (
      this.#isCutOff(reader, write) || this.#isLagging(reader, write) || this.#isLost(write, reader)
    );
  }

  /** Whether `later` came after the write of a value, which is known to have run by `writtenMs`. */
  #follows(later: Operation, write: Operation, writtenMs: number): boolean {
    const marginMs = later.region === write.region ? 0 : REGION_RESOLUTION_MS;
    if (later.sentMs <= writtenMs + marginMs) return false;
    const isBlind = later.outcome === 'done' && later.kind !== 'touch';
    // Any other write acts on what it finds, as a reader would.
    return isBlind || !this.#mayMiss(later, { ...write, endedMs: writtenMs });
  }

  /** The time at which an acknowledged write has ended the values that it found or wrote. */
  #endOf(write: Operation, isOwn: boolean): number {
    const { kind, outcome, endedMs, ttlMs = Number.POSITIVE_INFINITY } = write;
    if (outcome === 'done' && (isOwn || kind === 'touch')) return endedMs + ttlMs + ROUNDING_MS;
    const replaces = !isOwn && kind !== 'append' && (outcome === 'done' || outcome === 'missed');
    return replaces ? endedMs : Number.POSITIVE_INFINITY;
  }

  /** Whether an edit, which reads a value and writes it again, may have kept it past `ender`. */
  #keeps(edit: Operation, ender: Operation, endMs: number): boolean {
    const marginMs = edit.region === ender.region ? 0 : REGION_RESOLUTION_MS;
    if (edit === ender || edit.endedMs + marginMs < ender.sentMs) return false;
    if (edit.outcome === 'missed' || (edit.kind !== 'touch' && edit.kind !== 'append'))
      return false;
    const isExpiry = endMs > ender.endedMs;
    if (edit.kind === 'touch' && !isExpiry) return false;
    if (isExpiry && edit.sentMs <= endMs) return true;
    return this.#mayMiss({ ...edit, endedMs: Math.min(edit.endedMs, edit.sentMs + 1) }, ender);
  }

  /** Describes what is wrong with a value that `read` has returned. */
  #check(read: Operation, value: string, all: readonly Operation[]): string | undefined {
    const write = all.find((it) => it.value === value);
    if (write === undefined || write.outcome === 'missed' || write.outcome === 'refused')
      return `${value} was never written`;
    const readers = all.filter(({ seen }) => seen.includes(value));
    const writtenMs = Math.min(write.endedMs, ...readers.map(({ endedMs }) => endedMs));
    for (const ender of all) {
      const endMs = ender.kind === 'read' ? Infinity : this.#endOf(ender, ender === write);
      if (endMs >= read.sentMs) continue;
      if (ender !== write && !this.#follows(ender, write, writtenMs)) continue;
      if (ender !== write && this.#mayMiss(read, ender)) continue;
      const edits = all.filter(({ sentMs }) => sentMs < read.endedMs);
      if (edits.some((edit) => this.#keeps(edit, ender, endMs))) continue;
      return `${value} is from ${describe(write)}, and has ended with ${describe(ender)}`;
    }
    return undefined;
  }

  /** With a version of two values, a conditional request takes the replaced one for current. */
  #checkVersion(write: Operation, all: readonly Operation[]): string | undefined {
    const { kind, version, region } = write;
    if (kind !== 'set' || write.outcome !== 'done' || version === undefined) return undefined;
    const twin = all
      .slice(0, all.indexOf(write))
      .filter((it) => it.kind === 'set' && it.outcome === 'done' && it.region === region)
      .find((it) => it.version === version);
    if (twin === undefined || this.#mayMiss(write, twin) || this.#mayMiss(twin, write))
      return undefined;
    return `its version also names ${describe(twin)}`;
  }

  /** Describes each violation of the promise. */
  findViolations(): string[] {
    const keys = new Set(this.operations.flatMap(({ key }) => key ?? []));
    return [...keys].flatMap((key) => {
      const all = this.operations.filter((it) => it.key === key || it.kind === 'clear');
      return all.flatMap((it) =>
        [this.#checkVersion(it, all), ...it.seen.map((value) => this.#check(it, value, all))]
          .filter((problem) => problem !== undefined)
          .map((problem) => `${key}: ${describe(it)}: ${problem}`),
      );
    });
  }
}
