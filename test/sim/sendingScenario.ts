/**
 * The `sending` scenario: clients write small values, large values and list elements at a master
 * whose sockets take only a part of a write. The seed selects the number of threads, the speed of
 * the links, the size of the queues, and whether the sockets behave like those of TLS.
 *
 * - The master is killed or frozen just as it answers. Its peers get every acknowledged write.
 * - A frozen peer delays an answer only briefly, counts as behind, and catches up afterwards.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { firstResponse } from '../../src/protocol/responseReader.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { FLAG_WITH_META, OP_SET, TYPE_LIST } from '../../src/protocol/wire.js';
import { Store } from '../../src/store/store.js';
import { editRequest, editResult } from './editWorkload.js';
import { type FullNode, Volume } from './fullNode.js';
import { type Report, scriptedReport } from './report.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';
import { World } from './world.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const CLIENTS = 6;
const LIST = '{key}list';
/** A thread leaves a value of the last size to the fan-out. */
const VALUE_BYTES = [10, 10, 10, 10, 2 * KIB, 2 * KIB, 20 * KIB, 20 * KIB, 300 * KIB, 1.1 * MIB];
const ELEMENT_BYTES = 2 * KIB;
const FAULTS = ['kill', 'freeze'] as const;
const MAX_DELAY_MS = 1_500;

class SendingScenario {
  readonly #world: World;
  readonly #random: Random;
  readonly #cluster: ScriptedCluster;
  readonly #owners: readonly [master: string, string, string];
  /** The version of the last acknowledged write of each key. */
  readonly #acknowledged = new Map<string, bigint>();
  readonly #violations: string[] = [];
  #acked = 0;
  #isWriting = true;
  #pauseMs = 0;
  #longestMs = 0;
  #onAnswer = (): void => {};

  constructor(seed: number) {
    const random = seededRandom(seed ^ 0x2545f491);
    const world = new World(seed);
    const threads = seed % 3;
    const capacity = random.below(2) === 0 ? 512 * KIB : 32 * MIB;
    const size = { memoryBytes: 128 * MIB, maxValueBytes: 2 * MIB, feedBytes: 16 * MIB };
    this.#world = world;
    this.#random = random;
    this.#cluster = new ScriptedCluster('abc', {
      world,
      sockets: { bufferBytes: (16 * KIB) << random.below(5), isEncrypted: seed % 2 === 0 },
      nodeOptions: (host) => {
        const options = { lanes: 2 + threads, build: 'release', random: host.random } as const;
        const volume = new Volume(host, Store.create({ ...size, ...options }));
        return { volume, threads, limits: { window: Math.min(4 * MIB, capacity / 2), capacity } };
      },
    });
    this.#owners = this.#cluster.ownersOf(LIST) as [string, string, string];
    world.network.conditions.delayMs = 0.2 + 2 * random.fraction();
    // A repair would hide the writes that replication loses.
    for (const node of this.#cluster.all) node.stopRepairs();
  }

  #nextRequest(client: number): Omit<Request, 'id'> & { readonly key: string } {
    const random = this.#random;
    if (random.below(3) === 0) {
      const push = { kind: 'pushRight', member: Buffer.alloc(ELEMENT_BYTES) } as const;
      return { ...editRequest(LIST, TYPE_LIST, [push]), key: LIST };
    }
    const value = Buffer.alloc(Math.floor(VALUE_BYTES[random.below(VALUE_BYTES.length)] ?? 0));
    return { opcode: OP_SET, flags: FLAG_WITH_META, key: `{key}${client}`, value };
  }

  /** Each client sends its next write as soon as it has an answer. */
  #startClient(master: FullNode, client: number): void {
    const world = this.#world;
    let [key, sentMs] = ['', 0];
    const send = (): void => {
      if (!this.#isWriting) return;
      const request = this.#nextRequest(client);
      [key, sentMs] = [request.key, world.nowMs];
      connection.receive(requestFrame({ ...request, id: 1 }));
    };
    const connection = master.connect((responses) => {
      if (!this.#isWriting) return;
      const response = firstResponse(responses);
      if (response.status !== STATUS.OK)
        this.#violations.push(`a write got ${statusName(response.status)}`);
      const version = (key === LIST ? editResult(response).version : response.version()) ?? 0n;
      if (version > (this.#acknowledged.get(key) ?? 0n)) this.#acknowledged.set(key, version);
      this.#acked++;
      this.#longestMs = Math.max(this.#longestMs, world.nowMs - sentMs);
      this.#onAnswer();
      world.scheduler.at(world.nowMs + this.#pauseMs + this.#random.below(3), send);
    });
    send();
  }

  #runForAnswers(count: number): void {
    const end = this.#acked + count;
    if (!this.#world.runUntil(() => this.#acked >= end, 1, 20 * SECOND_MS))
      this.#violations.push('the writes were not answered');
  }

  #isBehind(id: string): boolean {
    const lags = this.#cluster.node(this.#owners[0]).lags();
    return lags.some((lag) => lag.id === id && lag.isBehind);
  }

  #freezePeer(id: string): void {
    const world = this.#world;
    this.#longestMs = 0;
    world.host(id).pause(Number.POSITIVE_INFINITY);
    if (!world.runUntil(() => this.#isBehind(id), 10, MAX_DELAY_MS))
      this.#violations.push('a frozen peer did not count as behind');
    this.#runForAnswers(3 * CLIENTS);
    if (this.#longestMs > 2 * MAX_DELAY_MS)
      this.#violations.push(`a frozen peer delayed an answer by ${this.#longestMs} ms`);
    world.host(id).resume();
    // The clients would use up the link.
    this.#pauseMs = SECOND_MS;
    if (!world.runUntil(() => !this.#isBehind(id), 10, 20 * SECOND_MS))
      this.#violations.push('a peer stayed behind');
    this.#pauseMs = 0;
    this.#runForAnswers(5 * CLIENTS);
  }

  #failMaster(fault: (typeof FAULTS)[number]): void {
    const [master, ...peers] = this.#owners;
    const host = this.#world.host(master);
    this.#onAnswer = () => {
      this.#isWriting = false;
      // This stops the process before its next event, and also before the rest of this one.
      if (fault === 'kill') this.#cluster.tcp.reset(host);
      host.pause(Number.POSITIVE_INFINITY);
    };
    this.#runForAnswers(1);
    this.#world.run(SECOND_MS);
    for (const [key, version] of this.#acknowledged)
      for (const id of peers)
        if (this.#cluster.node(id).peek(key).version < version)
          this.#violations.push(`after a ${fault}, ${id} lacks an acknowledged write of ${key}`);
  }

  run(): Report {
    const { seed } = this.#world;
    const [master, peer] = this.#owners;
    const fault = FAULTS[this.#random.below(FAULTS.length)] ?? 'kill';
    for (let client = 0; client < CLIENTS; client++)
      this.#startClient(this.#cluster.node(master), client);
    this.#runForAnswers(60 + this.#random.below(60));
    if (seed % 4 === 1) this.#freezePeer(peer);
    this.#failMaster(fault);
    const result = { acked: this.#acked, faultsFired: { [fault]: 1 } };
    return scriptedReport(this.#world, { seed, ...result, violations: this.#violations });
  }
}

export function runSending(seed: number): Report {
  return new SendingScenario(seed).run();
}
