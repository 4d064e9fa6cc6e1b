/** Reports of what a job has done and left out. Unlike a toast, each stays until dismissed. */
import { systemClock } from '../../base/clock.js';
import { authorization } from '../api/http.js';
import { formatTime } from '../format.js';
import { Store, useStore } from '../store.js';
import { Button } from './button.tsx';
import { Notice } from './states.tsx';

export interface Outcome {
  readonly text: string;
  /** The omissions and their causes, or other remarks for the user. */
  readonly details?: readonly string[];
  /** Whether the job is done, with nothing left out. */
  readonly isWhole?: boolean;
}

/** Each has its time, because what was in progress then may be done by now. */
const outcomes = new Store<readonly (Outcome & { readonly timeMs: number })[]>([]);

authorization.subscribe(() => outcomes.set([]));

/** Replaces an earlier outcome with the same text. */
export function showOutcome(outcome: Outcome): void {
  const others = outcomes.get().filter(({ text }) => text !== outcome.text);
  outcomes.set([{ ...outcome, timeMs: systemClock.nowMs() }, ...others]);
}

export function Outcomes() {
  const all = useStore(outcomes);
  if (all.length === 0) return null;
  return (
    <section className="outcomes stack" aria-label="Messages" aria-live="assertive">
      {all.map((outcome) => (
        <Notice key={outcome.text} tone={outcome.isWhole ? 'info' : 'warn'}>
          <div>
            <time>{formatTime(outcome.timeMs)}</time>
            <p>{outcome.text}</p>
            {outcome.details?.map((detail) => (
              <p key={detail}>{detail}</p>
            ))}
          </div>
          <Button onClick={() => outcomes.set(all.filter((other) => other !== outcome))}>
            Dismiss
          </Button>
        </Notice>
      ))}
    </section>
  );
}
