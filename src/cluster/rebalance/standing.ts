/**
 * How a node takes up a role, and how one that was passed over gets into good standing again; only
 * where the strategy gives owners roles (`src/cluster/topology/roles.ts`).
 *
 *   number 8: a leads        number 9: b leads, a is passed over
 *   b: all in good standing know 9, and I have what they had to tell me ─▶ confirmed: I lead
 *   a: haul from those who lead now ─▶ shed what they do not have ─▶ "caught up"
 *   steward: a has caught up ─▶ number 10: a is in good standing ─▶ a: as b before
 *
 * Problem: a step is agreed by a majority, but who led until then may not know it yet, and takes
 * changes that nobody will ask for. Waiting for everybody would let one dead node stop all. So a
 * new leader waits for those in good standing alone: who is dead is passed over by a step of its
 * own, and what it changes after that is refused everywhere (`src/cluster/coordinator/fences.ts`).
 *
 * Several that come back at a time do not hold each other up: what a member changes that is in
 * good standing again goes to those who are not yet, too, so what they have done so far holds.
 *
 * Nothing here has to survive a crash: who starts again asks, hauls and sheds anew.
 */
import { FieldReader, FieldWriter, soundly } from '../../base/fields.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { HaulOrder, ShedOrder } from '../repair/hauling.js';
import { ownershipOf } from '../topology/change.js';
import { type Configuration, type Member, memberOf } from '../topology/configuration.js';
import { inGoodStanding } from '../topology/roles.js';
import type { ClusterView } from '../topology/view.js';
import type { Links } from '../transport/rpc.js';

/** What standing works with. */
export interface StandingDeps {
  readonly view: ClusterView;
  readonly links: Links;
  readonly topic: number;
  readonly timers: Timers;
  /** The lowest number of the configurations that the threads of this node go by. */
  readonly known: () => number;
  /** Whether a node has what was made here before the configuration `number` was known. */
  readonly hasDelivered: (id: string, number: number) => boolean;
  /** Whether this node may have lost what it had acknowledged, and another one still has. */
  readonly mayLackFrom: (id: string) => boolean;
  /** Whether this node remembers what it agreed to, and belongs to the cluster. */
  readonly isMember: () => boolean;
  readonly isSteward: () => boolean;
  /** Goes through another node's keys, and takes over what is missing here. */
  readonly haul: (order: HaulOrder) => void;
  /** Goes through this node's keys, and outdoes what those who lead them do not have. */
  readonly shed: (order: ShedOrder) => void;
  /** Something has happened that people may want to know. */
  readonly told: (what: 'leads' | 'returning' | 'caught up', number: number, shed: number) => void;
}

/** What a node says of itself. */
interface Statement {
  readonly cluster: string;
  /** The configuration that all its threads know. */
  readonly number: number;
  /** Whether who asked has all that was made there before that. */
  readonly delivered: boolean;
  /** The epoch under which it has caught up; 0 for none. */
  readonly caughtUp: number;
}

/** How often a node looks, in milliseconds. */
const LOOK_MS = 50;
/** Every so many times the steward asks those who are passed over. */
const ASK_EVERY = 10;
/** How long an answer is waited for, in milliseconds. */
const RESPONSE_MS = 500;
/** How long to wait after a return that did not succeed, in looks. */
const PAUSE_LOOKS = 20;
const NO_CLUSTER = '0'.repeat(16);

function encode({ cluster, number, delivered, caughtUp }: Statement): Uint8Array {
  const writer = new FieldWriter();
  writer.hex64(cluster);
  writer.count(number);
  writer.u8(delivered ? 1 : 0);
  writer.count(caughtUp);
  return writer.done();
}

function decode(body: Uint8Array): Statement | undefined {
  return soundly(() => {
    const reader = new FieldReader(body);
    const [cluster, number] = [reader.hex64(), reader.count()];
    const [delivered, caughtUp] = [reader.u8() === 1, reader.count()];
    reader.end();
    return { cluster, number, delivered, caughtUp };
  });
}

/** Whether what a node has done to come back still holds: others only came back, too. */
function holdsOver(before: Configuration | undefined, after: Configuration | undefined): boolean {
  if (before === undefined || before.cluster !== after?.cluster) return false;
  if (before.epoch === after.epoch) return true;
  const isPassedOver = ({ layout }: Configuration, id: string): boolean =>
    memberOf(layout, id)?.passedOver === true;
  return (
    after.number === before.number + 1 &&
    (before.leaving === undefined) === (after.leaving === undefined) &&
    ownershipOf(before.layout) === ownershipOf(after.layout) &&
    after.layout.members.every(({ id }) => !isPassedOver(after, id) || isPassedOver(before, id))
  );
}

/** One node's; see the top of this file. */
export class Standing {
  readonly #deps: StandingDeps;
  /** Who has agreed to the newest configuration, and has delivered. */
  readonly #agreed = new Set<string>();
  readonly #asking = new Set<string>();
  /** What members that are passed over said last. */
  readonly #statements = new Map<string, Statement>();
  /** Whether this node has all that its successors have, and no more. */
  #caughtUp = false;
  /** Whether that was ever so. */
  #hasReturned = false;
  #returning = false;
  /** How often that had to begin anew. */
  #returns = 0;
  #pause = 0;
  #looks = 0;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(deps: StandingDeps) {
    this.#deps = deps;
    deps.links.serve(deps.topic, (from, body, reply) => {
      const question = decode(body);
      if (question !== undefined) reply(encode(this.#response(from, question)));
    });
    let before = deps.view.configuration;
    deps.view.onConfiguration(() => {
      const { configuration } = deps.view;
      this.#agreed.clear();
      if (!holdsOver(before, configuration)) {
        this.#caughtUp = false;
        this.#returns++;
      }
      before = configuration;
    });
  }

  /** Begins to look. */
  start(): void {
    this.#timer = this.#deps.timers.every(LOOK_MS, () => this.#look());
  }

  /** Ends at once. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Whether a member that is passed over has all that its successors have, and no more. */
  hasCaughtUp(id: string): boolean {
    const { configuration } = this.#deps.view;
    if (id === this.#deps.view.self) return this.#caughtUp;
    const said = this.#statements.get(id);
    return said?.cluster === configuration?.cluster && said?.caughtUp === configuration?.epoch;
  }

  #response(from: string, { cluster, number }: Statement): Statement {
    const { view, known, hasDelivered } = this.#deps;
    const ours = view.configuration?.cluster ?? NO_CLUSTER;
    const all = Math.min(known(), view.configuration?.number ?? 0);
    const asks = ours === cluster && number > 0 && all >= number;
    const delivered = asks && (view.isDeposed || hasDelivered(from, number));
    const caughtUp = this.#caughtUp ? (view.configuration?.epoch ?? 0) : 0;
    return { cluster: ours, number: all, delivered, caughtUp };
  }

  #look(): void {
    const { view, isSteward } = this.#deps;
    const { configuration } = view;
    this.#looks++;
    if (configuration === undefined || !view.isLed) return;
    if (!view.isConfirmed) this.#confirm(configuration);
    if (view.isDeposed) this.#return(configuration);
    if (this.#looks % ASK_EVERY === 0 && isSteward()) this.#askPassedOver(configuration);
  }

  #confirm({ number }: Configuration): void {
    const { view, known, isMember, mayLackFrom, told } = this.#deps;
    if (!isMember() || known() < number) return;
    const others = view.standing.filter(({ id }) => id !== view.self);
    const open = others.filter(({ id }) => !this.#agreed.has(id));
    for (const { id } of open) this.#ask(id, number);
    if (open.length > 0) return;
    // Who is back before it was missed is not passed over, so nothing else has it catch up.
    const isUnproven = !view.isDeposed && !this.#hasReturned;
    if (isUnproven && others.some(({ id }) => mayLackFrom(id))) return;
    view.confirm(number);
    if (!view.isDeposed) told('leads', number, 0);
  }

  #ask(id: string, number: number): void {
    if (this.#asking.has(id)) return;
    this.#asking.add(id);
    const { links, topic, view } = this.#deps;
    const cluster = view.configuration?.cluster ?? NO_CLUSTER;
    const question = encode({ cluster, number, delivered: false, caughtUp: 0 });
    links.request(id, topic, question, RESPONSE_MS, (response) => {
      this.#asking.delete(id);
      const said = response && decode(response);
      if (said?.cluster !== cluster) return;
      this.#statements.set(id, said);
      const { configuration } = this.#deps.view;
      if (said.delivered && said.number === configuration?.number) this.#agreed.add(id);
    });
  }

  #askPassedOver(configuration: Configuration): void {
    const { view } = this.#deps;
    for (const { id, passedOver } of configuration.layout.members) {
      if (passedOver && id !== view.self && view.isAlive(id)) this.#ask(id, 0);
    }
  }

  /** Begins to get into good standing again. */
  #return({ number }: Configuration): void {
    if (this.#returning || this.#caughtUp || this.#looks < this.#pause) return;
    // A thread that does not know the step yet may take changes behind the one who sheds.
    if (!this.#deps.isMember() || this.#deps.known() < number) return;
    const sources = this.#sources();
    if (sources === undefined) return;
    this.#returning = true;
    this.#deps.told('returning', number, 0);
    this.#haulFrom(sources, this.#returns);
  }

  /** From whom to get what is missing; nothing while it can't be got. */
  #sources(): Member[] | undefined {
    const { view } = this.#deps;
    const isSelf = ({ id }: Member): boolean => id === view.self;
    const sources = new Map(view.standing.map((one) => [one.id, one]));
    for (const owners of view.holders()) {
      if (owners.some((one) => !one.passedOver) || !owners.some(isSelf)) continue;
      // Nobody leads these keys any more: the newest of what all owners have is what counts.
      for (const owner of owners) if (!isSelf(owner)) sources.set(owner.id, owner);
    }
    const all = [...sources.values()];
    return all.every(({ id }) => view.isAlive(id)) ? all : undefined;
  }

  #goesOn(turn: number): boolean {
    return !this.#stopped && this.#returns === turn;
  }

  #ended(): void {
    this.#returning = false;
    this.#pause = this.#looks + PAUSE_LOOKS;
  }

  #haulFrom(sources: readonly Member[], turn: number): void {
    const [source, ...rest] = sources;
    if (source === undefined) {
      this.#shed(turn);
      return;
    }
    const { view, haul } = this.#deps;
    haul({
      source: source.id,
      cursor: 0n,
      isWanted: (key) => view.owns(key),
      onPage: () => 0,
      goesOn: () => this.#goesOn(turn),
      done: ({ complete }) => {
        if (complete && this.#goesOn(turn)) this.#haulFrom(rest, turn);
        else this.#ended();
      },
    });
  }

  #shed(turn: number): void {
    const { view, shed, told } = this.#deps;
    shed({
      // Whoever is still getting a key has no say about it.
      successorsOf: (key) => inGoodStanding(view.groupsOf(key)[0] ?? []).map(({ id }) => id),
      goesOn: () => this.#goesOn(turn),
      done: (end) => {
        if (end.complete && this.#goesOn(turn)) {
          this.#caughtUp = true;
          this.#hasReturned = true;
          told('caught up', view.configuration?.number ?? 0, end.shed);
        }
        this.#ended();
      },
    });
  }
}
