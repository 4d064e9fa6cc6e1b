/**
 * What one thread has to see to so that a change is with as many owners as its level asks for
 * before anybody is told of it. It works as `durability.ts` does for the disk: the answer of a
 * change is kept until the peers have applied the feed of this lane up to where it stood when the
 * change was made. Other changes of the same connection that wait come behind it; all else that the
 * connection asked is answered at once.
 *
 *   execute ─▶ answers of changes with a level? ──no─────────────────────▶ on
 *                      │ yes                                               ▲
 *                      ▼                                                   │
 *               withheld [position] ── enough owners have reached it ──────┤
 *                      └────────────── too late: UNDECIDED in their place ─┘
 *
 * Only owners that the configuration names count. What a peer was not sent after all does not
 * count, though the peer reaches later positions: its generation is another one then than it was
 * before the change was made. Not when it is answered: the main thread may have read and given up
 * the change by then, as it does all the time for a peer that is away.
 *
 * When too few can reach the position any more, or there is another configuration with other
 * owners, the change takes another way to them (`spread.ts`).
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import { divided, withStatus } from '../../pipeline/answers.js';
import type { Party } from '../../pipeline/session.js';
import type { Level } from '../../protocol/levels.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { ID_AT, RESPONSE_STATUS_AT, SIZE_AT } from '../../protocol/wire.js';
import type { Reach } from '../replication/reach.js';
import { isReached, type Owners } from '../replication/tally.js';
import type { ClusterView } from '../topology/view.js';
import { Lookout } from './lookout.js';

/** What the answer of a change has to wait for. */
export interface Claim {
  /** As the newest configuration names them. */
  readonly owners: () => Owners;
  readonly level: Level;
  /** When it is given up, on the monotonic clock. */
  readonly untilMs: number;
  /** The generation of each peer before the change was made. */
  readonly generations: ReadonlyMap<string, number>;
  /** Where owners are alike. */
  readonly detour?: Detour;
}

/** What is done when positions can't tell any more whether owners have a change. */
export interface Detour {
  /** The configuration under which the change was made. */
  readonly number: number;
  /** Brings it to enough owners; calls back once that is done, if it is. */
  readonly begin: (done: () => void) => void;
}

/** What claims are seen to with. */
export interface ClaimsDeps {
  readonly reach: Reach;
  /** Who this node is, and who belongs to the cluster. */
  readonly view: Pick<ClusterView, 'self' | 'configuration'>;
  /** The sources of this thread's lane, and where each of their feeds ends now. */
  readonly sources: readonly number[];
  readonly heads: () => readonly number[];
  readonly clock: Clock;
  readonly timers: Timers;
  readonly maxWithheldBytes: number;
  /** Hands a message on; true when its party can take no more. */
  readonly deliver: (party: Party, responses: Uint8Array, closeCode: number) => boolean;
  /** A party may be able to go on that could not because of its withheld answers. */
  readonly ease: (party: Party) => void;
}

interface Withheld {
  readonly party: Party;
  readonly responses: Uint8Array;
  readonly closeCode: number;
  readonly claims: Map<number, Claim>;
  readonly heads: readonly number[];
  readonly untilMs: number;
}

/** One thread's; see the top of this file. */
export class Claims {
  readonly #deps: ClaimsDeps;
  #withheld: Withheld[] = [];
  /** Claims that go by their detours, and whether those have led there. */
  readonly #detours = new WeakMap<Claim, 'begun' | 'done'>();
  readonly #lookout: Lookout;

  constructor(deps: ClaimsDeps) {
    this.#deps = deps;
    const look = (): boolean => {
      this.#release();
      return !this.idle;
    };
    this.#lookout = new Lookout({ ...deps, look });
  }

  /** Whether no answers wait. */
  get idle(): boolean {
    return this.#withheld.length === 0;
  }

  /** Takes care of a message of answers, a view that holds only during the call. */
  pass(party: Party, responses: Uint8Array, closeCode: number): boolean {
    const claims = claimsIn(party, responses);
    // What ends the connection waits for all that is owed.
    const isLast = closeCode !== 0 && party.owedBytes > 0;
    if (claims.size === 0 && !isLast) return this.#deps.deliver(party, responses, closeCode);
    const [owed, free] = divided(responses, (id) => closeCode !== 0 || claims.has(id));
    party.owedBytes += owed.length + 1;
    this.#withheld.push({
      party,
      responses: owed,
      closeCode,
      claims,
      heads: this.#deps.heads(),
      untilMs: Math.max(0, ...[...claims.values()].map(({ untilMs }) => untilMs)),
    });
    this.#deps.reach.nudge();
    this.#lookout.begin();
    const isChoked = free.length > 0 && this.#deps.deliver(party, free, 0);
    return isChoked || party.owedBytes > this.#deps.maxWithheldBytes;
  }

  /** Delivers what waits no longer; of one party, each behind those before it. */
  #release(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const blocked = new Set<Party>();
    const left: Withheld[] = [];
    const released: [Withheld, number[]][] = [];
    for (const one of this.#withheld) {
      const unmet = blocked.has(one.party) ? [] : this.#unmetOf(one);
      if (blocked.has(one.party) || (unmet.length > 0 && nowMs < one.untilMs)) {
        blocked.add(one.party);
        left.push(one);
      } else released.push([one, unmet]);
    }
    if (released.length === 0) return;
    this.#withheld = left;
    for (const [one, unmet] of released) this.#deliver(one, unmet);
  }

  /** The ids of the requests of a message whose changes too few owners have. */
  #unmetOf({ claims, heads }: Withheld): number[] {
    const unmet: number[] = [];
    for (const [request, claim] of claims) if (!this.#isMet(claim, heads)) unmet.push(request);
    return unmet;
  }

  #isMet(claim: Claim, heads: readonly number[]): boolean {
    const { owners, level, generations, detour } = claim;
    const state = this.#detours.get(claim);
    if (state !== undefined) return state === 'done';
    const { view } = this.#deps;
    const isOutdated = detour !== undefined && view.configuration?.number !== detour.number;
    const named = isOutdated ? [] : owners();
    const has = (id: string): boolean => this.#has(id, heads, generations);
    if (!isOutdated && isReached(named, level, has)) return true;
    const mayHave = (id: string): boolean => this.#mayHave(id, generations);
    if (detour !== undefined && (isOutdated || !isReached(named, level, mayHave))) {
      this.#detours.set(claim, 'begun');
      detour.begin(() => this.#detours.set(claim, 'done'));
    }
    return false;
  }

  #has(id: string, heads: readonly number[], generations: ReadonlyMap<string, number>): boolean {
    const { reach, view, sources } = this.#deps;
    if (id === view.self) return true;
    const row = reach.rowOf(id);
    if (row === undefined) return false;
    if (!sources.every((source, n) => reach.has(row, source, heads[n] ?? 0))) return false;
    // Read behind the positions: what was given up before they were reached has to show.
    return this.#mayHave(id, generations);
  }

  /** Whether nothing was given up on its way to an owner since the change was made. */
  #mayHave(id: string, generations: ReadonlyMap<string, number>): boolean {
    const { reach, view } = this.#deps;
    if (id === view.self) return true;
    const row = reach.rowOf(id);
    return row !== undefined && reach.generation(row) === generations.get(id);
  }

  #deliver({ party, responses, closeCode }: Withheld, unmet: readonly number[]): void {
    party.owedBytes -= responses.length + 1;
    if (party.slot < 0) return;
    const told = unmet.length === 0 ? responses : withStatus(responses, unmet, STATUS.UNDECIDED);
    if (this.#deps.deliver(party, told, closeCode)) party.pause();
    else if (party.paused && party.owedBytes === 0) this.#deps.ease(party);
  }

  /** Waits for nothing any more. */
  stop(): void {
    this.#lookout.stop();
  }
}

/** The claims of a party that a message answers with success, which the party then has no more. */
function claimsIn(party: Party, responses: Uint8Array): Map<number, Claim> {
  const found = new Map<number, Claim>();
  const { claims } = party;
  if (claims === undefined || claims.size === 0) return found;
  const view = new DataView(responses.buffer, responses.byteOffset, responses.byteLength);
  for (let at = 0; at < responses.length; at += view.getUint32(at + SIZE_AT, true)) {
    const id = view.getUint32(at + ID_AT, true);
    const claim = claims.get(id);
    if (claim === undefined) continue;
    claims.delete(id);
    if ((responses[at + RESPONSE_STATUS_AT] ?? 0) < FIRST_ERROR) found.set(id, claim);
  }
  return found;
}
