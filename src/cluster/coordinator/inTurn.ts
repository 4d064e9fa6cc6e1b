/**
 * Members that are asked the same one after the other: the next one when one can't answer, and,
 * where it does no harm to ask two, also when one has not answered yet. The first answer counts,
 * whoever it is from.
 */
import type { Timers } from '../../base/timers.js';
import type { Settle } from '../../pipeline/localClient.js';
import type { ResponseReader } from '../../protocol/answerReader.js';
import type { Member } from '../topology/configuration.js';

/** Whom to ask, and how. */
export interface InTurn {
  readonly targets: readonly Member[];
  readonly timers: Timers;
  /** After so many milliseconds without an answer the next one is asked, too; never by default. */
  readonly hedgeMs?: number | undefined;
  /** Asks one; settled once, later, or never when the answer takes another way. */
  readonly ask: (target: Member, settle: Settle) => void;
  /** Whether another one may have a better answer than this, or than none. */
  readonly goesOn: (response: ResponseReader | undefined) => boolean;
  /** Called once, with the answer that counts and who gave it. */
  readonly done: (response: ResponseReader | undefined, target: Member) => void;
}

/** Begins with the first. */
export function askInTurn({ targets, timers, hedgeMs, ask, goesOn, done }: InTurn): void {
  const left = [...targets];
  let [open, isOver] = [0, false];
  const askNext = (): void => {
    const target = left.shift();
    if (isOver || target === undefined) return;
    open++;
    const isHedged = hedgeMs !== undefined && left.length > 0;
    const hedge = isHedged ? timers.after(hedgeMs, askNext) : undefined;
    ask(target, (response) => {
      hedge?.cancel();
      open--;
      if (isOver) return;
      isOver = open + left.length === 0 || !goesOn(response);
      if (isOver) done(response, target);
      else askNext();
    });
  };
  askNext();
}
