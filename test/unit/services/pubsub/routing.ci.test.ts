/** Messages go to all nodes, and there to exactly the threads that have subscribers. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { matchesGlob } from '../../../../src/protocol/resp/glob.js';
import {
  FLAG_PATTERN,
  FLAG_SHARDED,
  OP_PUBLISH,
  OP_SUBSCRIBE,
  OP_UNSUBSCRIBE,
} from '../../../../src/protocol/wire.js';
import {
  bitOf,
  FILTER_BYTES,
  mayMatch,
  setBit,
} from '../../../../src/services/pubsub/channelFilter.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { seed } from '../../../support/seed.js';
import { bySet } from '../../../support/sets.js';
import { Client, PubSubCluster } from './pubSubCluster.js';

/** Longer than a publisher waits for a node. */
const SILENCE_MS = 1000;

/** The publisher is on node `a`, and has its links to the other nodes. */
function setUp() {
  const harness = new PipelineHarness();
  const cluster = new PubSubCluster(harness, seededRandom(1));
  const clientOf = (node: string, lane = 0): Client => new Client(cluster.thread(node, lane));
  const publisher = clientOf('a');
  const publish = (...keys: string[]): (number | undefined)[] => {
    const ids = keys.map((_, n) => publisher.counts.size + n);
    publisher.publish(...keys.map((key, n) => ({ id: ids[n] as number, key })));
    cluster.settle();
    return ids.map((id) => publisher.counts.get(id));
  };
  publish('none');
  for (const { received } of cluster.threads) Object.assign(received, { batches: 0, frames: 0 });
  const framesTo = (node: string): number =>
    cluster.thread(node).received.frames + cluster.thread(node, 1).received.frames;
  return { cluster, timers: harness.timers, clientOf, publisher, publish, framesTo };
}

test('messages without subscribers reach each node in one frame, and no other thread', () => {
  const { cluster, clientOf, publish, framesTo } = setUp();
  for (const node of 'abc') clientOf(node, 1).subscribe('other').subscribe('news:*', FLAG_PATTERN);
  clientOf('b').subscribe('none', FLAG_SHARDED);
  cluster.settle();
  expect(publish('none', 'nothing', '')).toEqual([0, 0, 0]);
  expect([...'abc'].map(framesTo)).toEqual([0, 1, 1]);
  expect(cluster.threads.filter(({ received }) => received.batches > 0)).toEqual([]);
});

test('a frame without messages is answered at once, and reaches no node', () => {
  const { cluster, publisher, framesTo } = setUp();
  const results: number[][] = [];
  publisher.thread.pubSub.publish(new Uint8Array(0), (counts) => results.push(counts));
  expect(results).toEqual([[]]);
  cluster.settle();
  expect([...'bc'].map(framesTo)).toEqual([0, 0]);
});

test('the messages of a tick reach a thread in one batch, and their own thread in none', () => {
  const { cluster, clientOf, publish } = setUp();
  const [own, near, far] = [clientOf('a'), clientOf('a', 1), clientOf('b')];
  own.subscribe('own');
  near.subscribe('near');
  far.subscribe('far');
  cluster.settle();
  expect(publish('near', 'far', 'none', 'near', 'far')).toEqual([1, 1, 0, 1, 1]);
  expect(publish('own')).toEqual([1]);
  expect([own, near, far].map(({ payloads }) => payloads.join())).toEqual(['6', '1,4', '2,5']);
  expect([own, near].map(({ thread }) => thread.received.batches)).toEqual([0, 1]);
});

test('a subscription waits for no other node, and gets the next message of a silent one', () => {
  const { cluster, clientOf, publisher, publish } = setUp();
  publisher.thread.isStalled = true;
  const subscriber = clientOf('b').send(
    { id: 1, opcode: OP_SUBSCRIBE, key: 'news' },
    { id: 2, opcode: OP_UNSUBSCRIBE, key: 'other' },
  );
  cluster.settle();
  expect(subscriber.confirmed).toEqual([1, 2]);
  publisher.thread.isStalled = false;
  expect(publish('news')).toEqual([1]);
  expect(publisher.thread.forwarder.idle).toBe(true);
});

test('a publisher gets the count of the other nodes if one is silent', () => {
  const { cluster, timers, clientOf, publisher, publish } = setUp();
  for (const node of 'abc') clientOf(node).subscribe('news');
  cluster.settle();
  for (const lane of [0, 1]) cluster.thread('c', lane).isStalled = true;
  expect(publish('news')).toEqual([undefined]);
  timers.advance(SILENCE_MS);
  cluster.settle();
  expect(publisher.counts.get(1)).toBe(2);
});

test('the filter accepts every channel that a pattern matches', () => {
  const text = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 6 });
  const patterns = text(...'aaaaaa?*[]\\');
  const property = fc.property(patterns, text(...'aaaaaab?\\'), (pattern, key) => {
    const filter = new Uint8Array(FILTER_BYTES);
    setBit(filter, bitOf(FLAG_PATTERN, pattern), true);
    const frame = requestFrame({ id: 0, opcode: OP_PUBLISH, key });
    const request = new RequestReader(frame);
    request.next();
    return mayMatch(filter, frame, request) || !matchesGlob(Buffer.from(pattern), Buffer.from(key));
  });
  fc.assert(property, { numRuns: 1000 });
});

interface Subscription {
  readonly client: Client;
  readonly flags: number;
  readonly key: string;
}

interface Sent {
  readonly id: number;
  readonly publisher: Client;
  /** The subscribers that were confirmed when it was published. */
  readonly owed: readonly Client[];
}

const CHANNELS = ['news:1', 'news:2', 'jobs:1', 'jobs:2', 'chat:1', 'x'];
const PATTERNS = ['news:*', 'jobs:?', '*:2'];
const FAULTS = ['none', 'none', 'delay', 'link', 'thread'] as const;

function matches({ flags, key }: Subscription, channel: string, channelFlags: number): boolean {
  if (flags !== FLAG_PATTERN) return flags === channelFlags && key === channel;
  return channelFlags === 0 && matchesGlob(Buffer.from(key), Buffer.from(channel));
}

/** Subscribes, publishes and moves messages at random, with one kind of fault in each round. */
class RandomRun {
  readonly #random: Random;
  readonly #cluster: PubSubCluster;
  #subscriptions: Subscription[] = [];
  #sent: Sent[] = [];
  #nextId = 0;

  constructor(harness: PipelineHarness, random: Random) {
    this.#random = random;
    this.#cluster = new PubSubCluster(harness, random);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  round(): void {
    const [cluster, random] = [this.#cluster, this.#random];
    const fault = this.#pick(FAULTS);
    const publishers = [0, 1].map(() => new Client(this.#pick(cluster.threads)));
    for (let n = 0; n < 150; n++) {
      const choice = random.below(50);
      if (choice === 0) this.#subscribe();
      else if (choice === 1) this.#inject(fault);
      else if (choice < 8) this.#publish(this.#pick(publishers));
      else cluster.step();
    }
    cluster.settle();
    this.#verify(fault === 'none');
    const kept = this.#subscriptions.filter(({ client }) => !client.thread.isDead);
    this.#subscriptions = kept.filter(({ client }) => random.below(2) === 0 || client.close());
  }

  #subscribe(): void {
    const flags = this.#pick([0, 0, 0, FLAG_SHARDED, FLAG_PATTERN]);
    const key = this.#pick(flags === FLAG_PATTERN ? PATTERNS : CHANNELS);
    const client = new Client(this.#pick(this.#cluster.threads)).subscribe(key, flags);
    this.#subscriptions.push({ client, flags, key });
  }

  #publish(publisher: Client): void {
    if (publisher.thread.isDead) return;
    const messages = Array.from({ length: 1 + this.#random.below(3) }, () => {
      const [key, flags] = [this.#pick(CHANNELS), this.#pick([0, 0, FLAG_SHARDED])];
      const owed = this.#subscriptions
        .filter((one) => one.client.confirmed.length > 0 && matches(one, key, flags))
        .map(({ client }) => client);
      this.#sent.push({ id: this.#nextId, publisher, owed });
      return { id: this.#nextId++, key, flags };
    });
    publisher.publish(...messages);
  }

  #inject(fault: (typeof FAULTS)[number]): void {
    const cluster = this.#cluster;
    if (fault === 'delay') cluster.harness.timers.advance(this.#random.below(SILENCE_MS));
    else if (fault === 'thread') cluster.restart(this.#pick(cluster.threads));
    else if (fault === 'link') this.#pick([...cluster.links, undefined])?.reconnect();
    // Those that are on their way may be lost.
    if (fault === 'thread' || fault === 'link') this.#sent = [];
  }

  #verify(areCountsExact: boolean): void {
    const sent = this.#sent.splice(0);
    const clients = this.#subscriptions.map(({ client }) => client);
    for (const { id, publisher, owed } of sent) {
      const receivers = clients.filter(({ payloads }) => payloads.includes(`${id}`));
      const missed = owed.filter((one) => !one.thread.isDead && !receivers.includes(one));
      expect(missed.length, `receivers that miss message ${id}`).toBe(0);
      if (areCountsExact) expect(publisher.counts.get(id)).toBe(receivers.length);
    }
    for (const publisher of new Set(sent.map((one) => one.publisher))) {
      const ids = sent.filter((one) => one.publisher === publisher).map(({ id }) => id);
      for (const { payloads } of clients) {
        const received = payloads.map(Number).filter((id) => ids.includes(id));
        expect(received).toEqual(ids.filter((id) => received.includes(id)));
      }
    }
  }
}

test(`a confirmed subscription gets every later message once, in order (seed ${seed})`, () => {
  const [harness, random] = [new PipelineHarness(), seededRandom(seed)];
  for (let runs = bySet({ quick: 4, nightly: 15 }); runs > 0; runs--) {
    const run = new RandomRun(harness, random);
    for (let round = 0; round < 15; round++) run.round();
  }
});
