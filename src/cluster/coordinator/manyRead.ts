/**
 * A read that asks several owners of a key: each says what it has, or under which version it has
 * removed the key. When enough of them have answered, the newest is the answer, and who has told of
 * something older is sent it. Owners that have nothing get it only above the version up to which
 * they have forgotten such keys, so that nothing comes back that went on purpose.
 *
 * An owner that has forgotten so much may have had something newer than all that was said, and been
 * one of few to have it. Then the others are heard as well, unless they take long.
 *
 * Owners are those that a configuration names. Whoever knows a later one says so instead of an
 * answer: others may have taken the key over, and changed it. So a node that has not heard of a
 * step finds no majority for what was so before.
 */
import type { Timer, Timers } from '../../base/timers.js';
import { timeOf } from '../../base/versionTime.js';
import type { Allowance } from '../../pipeline/allowance.js';
import { responseMessage } from '../../protocol/answer.js';
import type { ResponseReader } from '../../protocol/answerReader.js';
import { LEVELS, type Level } from '../../protocol/levels.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_NO_VALUE,
  FLAG_WITH_META,
  OP_GET,
  RESPONSE_HAS_VALUE,
  RESPONSE_TTL,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import { resolve } from '../replication/findings.js';
import { countedQuestion, repairOf, type Said, saidBy } from '../replication/said.js';
import { type Owners, Tally } from '../replication/tally.js';
import type { Member } from '../topology/configuration.js';

/** What a read works with. */
export interface ManyReadDeps {
  readonly key: Uint8Array;
  /** The flags of the request that asked. */
  readonly flags: number;
  readonly owners: Owners;
  readonly level: Level;
  /** The number of the configuration that names the owners. */
  readonly number: number;
  /** Who has to answer besides; owners or not. */
  readonly required?: ReadonlySet<string>;
  /** An answer that this does not cover counts as none. */
  readonly allowance: Pick<Allowance, 'covers'>;
  /** Whether owners that lack the newest are sent it. */
  readonly repairs: boolean;
  /** Unix milliseconds. */
  readonly nowMs: () => number;
  /** What is further ahead is told to nobody. */
  readonly maxSkewMs: number;
  readonly timers: Pick<Timers, 'after'>;
  /** Whether a node can be reached, as far as is known. */
  readonly reaches: (id: string) => boolean;
  /** Asks an owner, which may be this node; settled once, later. */
  readonly ask: (
    id: string,
    request: Uint8Array,
    settle: (response: ResponseReader | undefined) => void,
  ) => void;
  /** Somebody knows a later configuration; may be called more than once. */
  readonly outdated: () => void;
  /** Called once, with the answer under the id 0, and whether as many have answered as have to. */
  readonly done: (response: Uint8Array, isReached: boolean) => void;
}

/** So long others are waited for who may know more than a majority. */
const HEARING_MS = 250;
/** Longer values are kept no longer than that for the repair of an owner that is silent. */
const KEPT_BYTES = 16 * 1024;

/** A read that several nodes are asked for. */
export interface ManyAsked {
  readonly key: Uint8Array;
  readonly flags: number;
  readonly level: Level;
  readonly groups: readonly (readonly Member[])[];
  readonly allowance: Allowance;
  /** Who has to answer besides. */
  readonly required?: ReadonlySet<string>;
}

/** Begins to read. */
export function readFromMany(deps: ManyReadDeps): void {
  new ManyRead(deps).start();
}

class ManyRead {
  readonly #deps: ManyReadDeps;
  readonly #tally: Tally;
  readonly #said: Said[] = [];
  readonly #required: Set<string>;
  /** Who is there and has not answered. */
  readonly #silent = new Set<string>();
  #hearing: Timer | undefined;
  #over = false;

  constructor(deps: ManyReadDeps) {
    this.#deps = deps;
    this.#tally = new Tally(deps.owners, deps.level);
    this.#required = new Set(deps.required);
  }

  start(): void {
    const { key, owners, level, number, ask, reaches } = this.#deps;
    const asked = countedQuestion(key, LEVELS.indexOf(level), number);
    for (const id of new Set([...owners.flat(), ...this.#required])) {
      if (reaches(id)) this.#silent.add(id);
      ask(id, asked, (response) => this.#heard(id, response));
    }
  }

  #heard(id: string, response: ResponseReader | undefined): void {
    this.#silent.delete(id);
    if (response?.status === STATUS.VERSION_MISMATCH) this.#deps.outdated();
    const hasRoom = response && this.#deps.allowance.covers(response.bodyEnd - response.bodyAt);
    const said = hasRoom ? saidBy(id, response) : undefined;
    if (said !== undefined) this.#said.push(said);
    const verdict = said === undefined ? this.#tally.fail(id) : this.#tally.acknowledge(id);
    if (this.#over) {
      if (said !== undefined) this.#repair([said]);
      return;
    }
    const refused = said === undefined && this.#required.has(id);
    if (!refused) this.#required.delete(id);
    if (!refused && (verdict === 'open' || this.#required.size > 0)) return;
    if (verdict !== 'reached' || refused) this.#end(false);
    else if (this.#silent.size === 0 || !this.#mayBeOutdone) this.#end(true);
    else this.#hearing ??= this.#deps.timers.after(HEARING_MS, () => this.#end(true));
  }

  /** Whether an owner may have had something newer than what was said. */
  get #mayBeOutdone(): boolean {
    const { version } = this.#newest ?? {};
    if (version === undefined) return false;
    return this.#said.some((said) => said.version === undefined && said.forgotten >= version);
  }

  #end(isReached: boolean): void {
    this.#over = true;
    this.#hearing?.cancel();
    if (isReached) this.#response();
    else this.#deps.done(plain(STATUS.UNAVAILABLE), false);
    const isLong = this.#said.some(({ value }) => value.length > KEPT_BYTES);
    if (isLong) this.#deps.timers.after(HEARING_MS, () => this.#said.splice(0));
  }

  get #newest(): Said | undefined {
    const { newest } = resolve(this.#said);
    return this.#said.find((said) => said === newest);
  }

  #response(): void {
    const newest = this.#newest;
    this.#deps.done(responseOf(newest, this.#deps.flags), true);
    this.#repair(this.#said);
  }

  /** Sends the newest to those who lack it. */
  #repair(heard: readonly Said[]): void {
    const newest = this.#newest;
    if (newest?.version === undefined || !this.#deps.repairs) return;
    const { nowMs, maxSkewMs } = this.#deps;
    if (timeOf(newest.version) > nowMs() + maxSkewMs) return;
    const { stale } = resolve(this.#said);
    const owners = this.#deps.owners.flat();
    const late = heard.filter(({ id }) => stale.includes(id) && owners.includes(id));
    if (late.length === 0) return;
    const request = repairOf(this.#deps.key, newest, this.#deps.nowMs());
    for (const { id } of late) this.#deps.ask(id, request, () => {});
  }
}

/** The answer to a read of what somebody has said, under the id 0. */
function responseOf(said: Said | undefined, flags: number): Uint8Array {
  if (said === undefined || said.tombstone) return plain(STATUS.NOT_FOUND);
  const { version = 0n, ttlMs, encoding, value } = said;
  const isBare = (flags & FLAG_NO_VALUE) !== 0;
  const isMeta = isBare || (flags & FLAG_WITH_META) !== 0;
  const meta = isMeta ? RESPONSE_VERSION | (ttlMs === undefined ? 0 : RESPONSE_TTL) : 0;
  return responseMessage({
    id: 0,
    status: STATUS.OK,
    opcode: OP_GET,
    encoding,
    version,
    flags: meta | (isBare ? 0 : RESPONSE_HAS_VALUE),
    ...(ttlMs === undefined ? {} : { ttlMs }),
    ...(isBare ? {} : { body: value }),
  });
}

function plain(status: number): Uint8Array {
  return responseMessage({ id: 0, status, opcode: OP_GET });
}
