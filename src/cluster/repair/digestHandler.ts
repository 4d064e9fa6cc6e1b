/**
 * Answers other nodes that compare themselves with this one. Each of them has one survey at a time;
 * surveys are made one after the other, and forgotten when nobody has asked for a while.
 */
import type { Clock } from '../../base/clock.js';
import { SLOTS } from '../../base/slot.js';
import type { Listed } from '../../pipeline/scan.js';
import { isLackingBy } from '../replication/doubts.js';
import { LINK_TOPICS, type Links } from '../transport/rpc.js';
import {
  bytesOfNumber,
  bytesOfWords,
  type DigestRequest,
  decodeDigestRequest,
  encodeDigestResponse,
} from './digestMessage.js';
import { type Depth, Digests, GROUPS, LEAVES, widthOf } from './digests.js';
import { type Shared, type SurveyDeps, surveyDigests, surveyKeys } from './survey.js';

/** What the handler works with. */
export interface DigestHandlerDeps extends Pick<SurveyDeps, 'timers' | 'ask'> {
  readonly clock: Clock;
  /** What this node shares with a peer under a configuration; nothing if it knows another one. */
  readonly sharedWith: (peer: string, cluster: string, number: number) => Shared | undefined;
  /** A peer that was away thinks that this node should compare itself. */
  readonly onAgain: (peer: string) => void;
  /** Up to when this node can tell what was deleted, in Unix milliseconds. */
  readonly knownMs: () => number;
  /** Up to which version this node knows the cluster to be cleared; 0n for none. */
  readonly cleared: () => bigint;
  /** The bits of this node's `Doubts`. */
  readonly doubts: () => number;
}

interface Survey {
  readonly id: number;
  readonly digests: Digests;
  readonly isShared: Shared;
  /** Still being gone through, gone through, or given up. */
  state: 'open' | 'done' | 'failed';
  keys: readonly Listed[] | undefined | 'finding';
  usedMs: number;
}

/** So long a survey is kept that nobody asks about. */
const KEPT_MS = 60_000;
/** Keys that are told one by one at most; who lacks more goes through everything. */
export const LISTED_MAX = 65_536;
/** An answer is about so long at most. */
const PAGE_BYTES = 48 * 1024;
const ENTRY_BYTES = 14;

function sharesOf(depth: Depth): number {
  if (depth === 'groups') return 1;
  return depth === 'slots' ? GROUPS : SLOTS;
}

/** See the top of this file. */
export class DigestHandler {
  readonly #deps: DigestHandlerDeps;
  readonly #surveys = new Map<string, Survey>();
  readonly #waiting: (() => void)[] = [];
  #busy = false;
  #nextId = 1;
  #stopped = false;

  constructor(deps: DigestHandlerDeps) {
    this.#deps = deps;
  }

  /** Answers what comes over these links. */
  serve(links: Links): void {
    links.serve(LINK_TOPICS.replication, (from, body, reply) => {
      const request = decodeDigestRequest(body);
      if (request !== undefined && !this.#stopped) reply(this.#response(from, request));
    });
  }

  /** Ends what is being gone through. */
  stop(): void {
    this.#stopped = true;
    this.#surveys.clear();
  }

  #response(from: string, request: DigestRequest): Uint8Array {
    if (request.kind === 'again') {
      this.#deps.onAgain(from);
      return encodeDigestResponse('yes');
    }
    if (request.kind === 'known') {
      return encodeDigestResponse('yes', bytesOfNumber(BigInt(Math.floor(this.#deps.knownMs()))));
    }
    if (request.kind === 'cleared') {
      return encodeDigestResponse('yes', bytesOfNumber(this.#deps.cleared()));
    }
    if (request.kind === 'doubts') {
      return encodeDigestResponse('yes', bytesOfNumber(BigInt(this.#deps.doubts())));
    }
    this.#forgetOld();
    if (request.kind === 'begin') return this.#begin(from, request);
    const survey = this.#surveys.get(from);
    if (survey?.id !== request.survey || survey.state === 'failed')
      return encodeDigestResponse('no');
    survey.usedMs = this.#deps.clock.monotonicMs();
    if (survey.state === 'open') return encodeDigestResponse('wait');
    if (request.kind === 'look') return this.#look(survey, request);
    if (request.kind === 'list') return this.#list(from, survey, request.leaves);
    return this.#page(survey, request.from);
  }

  #forgetOld(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [id, { usedMs }] of this.#surveys) {
      if (nowMs - usedMs > KEPT_MS) this.#surveys.delete(id);
    }
  }

  #begin(from: string, { cluster, number, seed }: DigestRequest & { kind: 'begin' }): Uint8Array {
    const isShared = this.#deps.sharedWith(from, cluster, number);
    if (isShared === undefined) return encodeDigestResponse('no');
    const survey: Survey = {
      id: this.#nextId++,
      digests: new Digests(seed),
      isShared,
      state: 'open',
      keys: undefined,
      usedMs: this.#deps.clock.monotonicMs(),
    };
    this.#surveys.set(from, survey);
    this.#enqueue((next) => {
      surveyDigests(this.#surveyParts(from, survey), survey.digests, (complete) => {
        survey.state = complete ? 'done' : 'failed';
        next();
      });
    });
    const lacking = isLackingBy(this.#deps.doubts()) ? 1 : 0;
    return encodeDigestResponse('yes', bytesOfWords([Uint32Array.of(survey.id, lacking)]));
  }

  #surveyParts(from: string, survey: Survey): SurveyDeps {
    const { timers, clock, ask } = this.#deps;
    const wanted = (): boolean => !this.#stopped && this.#surveys.get(from) === survey;
    return { timers, clock, ask, isShared: survey.isShared, wanted };
  }

  /** Has something done once nothing else is being done. */
  #enqueue(work: (next: () => void) => void): void {
    this.#waiting.push(() =>
      work(() => {
        this.#busy = false;
        this.#next();
      }),
    );
    this.#next();
  }

  #next(): void {
    if (this.#busy) return;
    const work = this.#waiting.shift();
    if (work === undefined) return;
    this.#busy = true;
    work();
  }

  #look({ digests }: Survey, { depth, shares }: DigestRequest & { kind: 'look' }): Uint8Array {
    const known = sharesOf(depth);
    if (shares.length * widthOf(depth) > SLOTS || shares.some((share) => share >= known)) {
      return encodeDigestResponse('no');
    }
    const words = shares.map((share) => digests.below(depth, share));
    return encodeDigestResponse('yes', bytesOfWords(words));
  }

  /** Begins to find the keys of some leaves, or says how far that is. */
  #list(from: string, survey: Survey, leaves: readonly number[]): Uint8Array {
    if (survey.keys === 'finding') return encodeDigestResponse('wait');
    if (survey.keys !== undefined) {
      return encodeDigestResponse(survey.keys.length > LISTED_MAX ? 'many' : 'yes');
    }
    survey.keys = 'finding';
    const { digests } = survey;
    const wanted = { digests, leaves: new Set(leaves.filter((leaf) => leaf < LEAVES)) };
    this.#enqueue((next) => {
      const deps = this.#surveyParts(from, survey);
      surveyKeys(deps, { ...wanted, most: LISTED_MAX }, (keys) => {
        survey.keys = keys;
        if (keys === undefined) survey.state = 'failed';
        next();
      });
    });
    return encodeDigestResponse('wait');
  }

  #page({ keys }: Survey, from: number): Uint8Array {
    if (keys === undefined || keys === 'finding') return encodeDigestResponse('no');
    let bytes = 0;
    let end = from;
    for (let key = keys[end]; key !== undefined && bytes < PAGE_BYTES; key = keys[++end]) {
      bytes += ENTRY_BYTES + key.key.length;
    }
    const body = new Uint8Array(bytes);
    const view = new DataView(body.buffer);
    let at = 0;
    for (const { key, version, mark } of keys.slice(from, end)) {
      view.setUint16(at, key.length, true);
      body.set(key, at + 2);
      view.setBigUint64(at + 2 + key.length, version, true);
      view.setUint32(at + 10 + key.length, mark, true);
      at += ENTRY_BYTES + key.length;
    }
    return encodeDigestResponse('yes', body);
  }
}
