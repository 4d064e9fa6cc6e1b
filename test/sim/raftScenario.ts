/**
 * The `raft` scenario: a random schedule for the servers of `raftModel.ts`. Messages are lost,
 * duplicated and reordered, also in one direction only; servers restart and lose unsynced writes;
 * leaders change the membership and hand over. Afterwards the group must commit again.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { RaftModel } from './raftModel.js';
import type { Report } from './report.js';

const IDS = [...'abcde'];
const STEPS = 100_000;
const HEALING_TICKS = 100;

class RaftScenario {
  readonly model: RaftModel;
  readonly fired = { partition: 0, restart: 0, membership: 0, transfer: 0 };
  readonly #random: Random;
  /** Blocked directions, as the two ids. */
  #cuts = new Set<string>();

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.model = new RaftModel(this.#random, IDS, 3);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  #deliverOne(): void {
    const { inFlight } = this.model;
    // Mostly in order, so that elections finish; sometimes a message is very late.
    const at = this.#random.below(4) === 0 ? this.#random.below(inFlight.length) : 0;
    const packet = inFlight[at];
    if (packet === undefined) return;
    const fate = this.#random.below(30);
    if (fate > 0) inFlight.splice(at, 1);
    if (fate !== 1 && !this.#cuts.has(packet.from + packet.to)) this.model.deliver(packet);
  }

  #partition(): void {
    const inside = IDS.filter(() => this.#random.below(4) === 0);
    const isOneWay = this.#random.below(3) === 0;
    const pairs = inside.flatMap((a) => IDS.filter((b) => !inside.includes(b)).map((b) => [a, b]));
    this.#cuts = new Set(
      pairs.flatMap(([a, b]) => (isOneWay ? [`${a}${b}`] : [`${a}${b}`, `${b}${a}`])),
    );
    this.fired.partition++;
  }

  #changeMembership(leader: string): void {
    const { voters, learners } = this.model.raft(leader).log.configuration;
    const id = this.#pick(IDS.filter((other) => other !== leader));
    const without = (ids: readonly string[]): string[] => ids.filter((other) => other !== id);
    const isVoter = voters.includes(id);
    const next = learners.includes(id)
      ? { voters: [...voters, id], learners: without(learners) }
      : { voters: without(voters), learners: isVoter ? learners : [...learners, id] };
    this.model.reconfigure(leader, next);
    this.fired.membership++;
  }

  #disturb(id: string): void {
    const { model } = this;
    const leader = IDS.find((other) => other >= id && model.raft(other).role === 'leader');
    const kind = this.#random.below(10);
    if (kind < 2) this.#partition();
    else if (kind < 4) {
      model.restart(id);
      this.fired.restart++;
    } else if (leader !== undefined && kind < 8) this.#changeMembership(leader);
    else if (leader !== undefined) {
      const to = this.#pick(model.raft(leader).log.configuration.voters);
      model.act(leader, (raft) => to !== leader && raft.leader?.transferTo(to));
      this.fired.transfer++;
    }
  }

  step(number: number): void {
    const { model } = this;
    const id = this.#pick(IDS);
    const roll = this.#random.below(100);
    if (roll < 52) this.#deliverOne();
    else if (roll < 72) model.sync(id);
    else if (roll < 82) model.act(id, (raft) => raft.tick());
    else if (roll < 94) model.propose(id, `command ${number}`);
    else if (roll < 98) model.read(id);
    else this.#disturb(id);
  }

  heal(): void {
    const { model } = this;
    let before = Number.POSITIVE_INFINITY;
    for (let tick = 0; tick < HEALING_TICKS; tick++) {
      if (tick === HEALING_TICKS - 10) before = model.committedIndex;
      for (const id of IDS) {
        model.propose(id, `healing ${tick}`);
        model.heartbeat(id);
      }
    }
    const leader = IDS.map((id) => model.raft(id)).find(({ role }) => role === 'leader');
    const voters = leader?.log.configuration.voters ?? [];
    if (voters.length === 0 || voters.some((id) => model.raft(id).commitIndex <= before))
      model.violations.add('the group makes no progress after healing');
  }
}

export function runRaft(seed: number): Report {
  const scenario = new RaftScenario(seed);
  const { model } = scenario;
  for (let step = 0; step < STEPS && model.violations.size === 0; step++) scenario.step(step);
  if (model.violations.size === 0) scenario.heal();
  return {
    seed,
    nodes: IDS.length,
    acked: model.committedIndex + model.confirmedReads,
    faultsFired: { ...scenario.fired, snapshot: model.installedSnapshots },
    simulatedMs: 0,
    events: STEPS,
    hash: model.digest.slice(0, 8),
    violations: [...model.violations],
  };
}
