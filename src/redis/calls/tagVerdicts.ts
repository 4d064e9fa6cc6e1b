/**
 * What a call knows about the tagged entries that it has met. An attempt that needs a further
 * verdict ends, and is repeated once that is there. Entries with the same tokens share a verdict,
 * which holds only for calls that had arrived before it was asked for.
 */
import { mapKeyOf } from '../../base/mapKey.js';
import { withoutCharge } from '../../base/workBudget.js';
import type { JudgeOptions, TagJudge } from '../../pipeline/tags/tagJudge.js';
import { FIRST_ERROR } from '../../protocol/status.js';
import { decodeTaggedEntry, type TaggedEntry } from '../../protocol/taggedEntry.js';
import { VERDICT } from '../../store/core.js';

/** A later attempt computes a later expiry from the same TTL. It is less than a tag's margin. */
const REPEAT_MS = 6000;

export class TagVerdicts {
  /** The status of a failure to judge an entry that the latest attempt has needed. */
  failure: number | undefined;
  /** Both are by the header of an entry. `untilMs` is for how long its tags last, in Unix ms. */
  readonly #answers = new Map<string, { readonly verdict: number; readonly untilMs: number }>();
  readonly #questions = new Map<string, { readonly header: Buffer; readonly untilMs: number }>();

  get hasQuestions(): boolean {
    return this.#questions.size > 0;
  }

  forgetQuestions(): void {
    this.#questions.clear();
    this.failure = undefined;
  }

  /** See `judge` in `assembly/redis/keyspace.ts`. */
  verdictOn(view: Uint8Array, untilMs: number, mayGuess: boolean): number {
    const header = Buffer.from(view);
    const name = withoutCharge(() => mapKeyOf(header));
    const answer = this.#answers.get(name);
    if (answer !== undefined && answer.verdict >= FIRST_ERROR) this.failure = answer.verdict;
    else if (answer !== undefined && untilMs <= answer.untilMs + REPEAT_MS) return answer.verdict;
    const askedMs = this.#questions.get(name)?.untilMs ?? 0;
    this.#questions.set(name, { header, untilMs: Math.max(untilMs, askedMs) });
    return mayGuess ? VERDICT.VALID : VERDICT.PENDING;
  }

  async answer(judge: TagJudge, options: JudgeOptions, nowMs: number): Promise<void> {
    const answers = [...this.#questions].map(async ([name, { header, untilMs }]) => {
      // The core has checked the header.
      const { tags } = decodeTaggedEntry(header) as TaggedEntry;
      const ttlMs = untilMs === 0 ? undefined : Math.max(0, untilMs - nowMs);
      this.#answers.set(name, { verdict: await judge.judge(tags, options, ttlMs), untilMs });
    });
    await Promise.all(answers);
  }
}
