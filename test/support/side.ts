/** Stores that are compared, in one process. */
import { expect } from 'vitest';
import { systemClock } from '../../src/base/clock.js';
import { seededRandom } from '../../src/base/random.js';
import { systemTimers } from '../../src/base/timers.js';
import { type ComparisonReport, compareWith } from '../../src/cluster/repair/comparison.js';
import { DigestHandler } from '../../src/cluster/repair/digestHandler.js';
import type { LinkHandler, Links } from '../../src/cluster/transport/rpc.js';
import type { Ask } from '../../src/pipeline/scan.js';
import { ResponseReader } from '../../src/protocol/answerReader.js';
import { MIB, Rig, START_MS } from './rig.js';
import { FLAG, OP, STATUS } from './wire.js';

/** The first version of the test's time. */
export const FIRST = BigInt(START_MS) << 22n;
/** The cluster that they are in. */
export const CLUSTER = '1'.repeat(16);
/** What everything random in them is drawn from. */
export const seed = Number(process.env.SEED ?? Math.floor(Math.random() * 2 ** 31));

/** How a comparison differs from the plain one. */
export interface Variant {
  readonly number?: number;
  readonly loss?: number;
  readonly isShared?: (slot: number) => boolean;
  readonly maxSkewMs?: number;
}

/** A store of the release core, and what others ask it by. */
export class Side {
  readonly rig = new Rig({ build: 'release', memoryBytes: 24 * MIB, feedBytes: 16 * MIB });
  handler: LinkHandler | undefined;
  readonly digestHandler: DigestHandler;
  isLacking = false;
  /** Up to which version its cluster was cleared. */
  #cleared = 0n;
  /** Whether it leaves a question that another node asks unanswered. */
  isDeaf: (request: Uint8Array) => boolean = () => false;

  constructor(isShared: (slot: number) => boolean = () => true) {
    this.rig.store.publish(true, 'peers');
    this.digestHandler = new DigestHandler({
      timers: systemTimers,
      clock: systemClock,
      ask: this.ask,
      onAgain: () => {},
      knownMs: () => this.rig.nowMs,
      cleared: () => this.#cleared,
      doubts: () => (this.isLacking ? 1 : 0),
      sharedWith: (_, cluster, number) =>
        cluster === CLUSTER && number === 1 ? isShared : undefined,
    });
    const links: Links = {
      request: () => {},
      serve: (_, handler) => {
        this.handler = handler;
      },
    };
    this.digestHandler.serve(links);
  }

  readonly ask: Ask = (request, settle) => {
    systemTimers.soon(() => {
      const [message] = this.rig.send(request);
      const reader = new ResponseReader();
      reader.reset(message?.bytes ?? new Uint8Array(0));
      reader.next();
      settle(reader);
    });
  };

  /** As `ask`, for another node. */
  readonly askFromAfar: Ask = (request, settle) => {
    if (this.isDeaf(request)) systemTimers.soon(() => settle(undefined));
    else this.ask(request, settle);
  };

  readonly tellCleared = (settle: (version: bigint | undefined) => void): void => {
    systemTimers.soon(() => settle(this.#cleared));
  };

  /** Compares itself with another one; every `loss`th answer is lost. */
  compareWith(
    other: Side,
    { number = 1, loss = 0, isShared = () => true, maxSkewMs = 500 }: Variant = {},
  ): Promise<ComparisonReport> {
    let told = 0;
    return new Promise<ComparisonReport>((resolve) => {
      compareWith(
        {
          timers: systemTimers,
          clock: systemClock,
          random: seededRandom(seed),
          nowMs: () => this.rig.nowMs,
          maxSkewMs,
          askCleared: other.tellCleared,
          askOwn: this.ask,
          askPeer: other.askFromAfar,
          cluster: CLUSTER,
          number,
          isShared,
          tell: (request, settle) => {
            systemTimers.soon(() => {
              other.handler?.('a', request, (response) => {
                settle(loss > 0 && ++told % loss === 0 ? undefined : response);
              });
            });
          },
          wanted: () => true,
        },
        resolve,
      );
    });
  }

  /** Has it learn an item, or a tombstone. */
  merge(key: string, version: bigint, gone = false): void {
    const flags = FLAG.VERSION | (gone ? FLAG.TOMBSTONE | FLAG.EXPIRY : 0);
    const expiryMs = BigInt(this.rig.nowMs + 24 * 3_600_000);
    const { status } = this.rig.one({
      op: OP.MERGE,
      key,
      version,
      flags,
      ...(gone ? { expiryMs } : { value: `${key} ${version}` }),
    });
    expect(status).toBe(STATUS.OK);
  }

  /** Has it learn that everything up to a version was cleared. */
  clear(version: bigint): void {
    const { status } = this.rig.one({ op: OP.CLEAR, flags: FLAG.VERSION, version });
    expect(status).toBe(STATUS.OK);
    this.#cleared = version;
  }

  /** The version of what it has of a key. */
  held(key: string): bigint | undefined {
    return this.rig.one({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META }).version;
  }

  /** Reads what was published, so that there is room. */
  drain(): void {
    for (const feed of this.rig.store.openFeeds(0, 'peers')) {
      while (feed.next()) if (feed.pendingBytes > 1000) feed.release();
      feed.release();
    }
  }
}
