/** Reports of what a job has done and left out. Unlike a toast, each stays until dismissed. */
import { useEffect } from 'react';
import { systemClock } from '../../base/clock.js';
import { authorization } from '../api/http.js';
import { type Loader, useResource } from '../api/resource.js';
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
  /** For a job that goes on: polled until it returns the outcome that replaces this one. */
  readonly follow?: Loader<Outcome | undefined>;
}

const FOLLOW_MS = 2000;

/** Each has its time, because what was in progress then may be done by now. */
const outcomes = new Store<readonly (Outcome & { readonly timeMs: number })[]>([]);

authorization.subscribe(() => outcomes.set([]));

/** Replaces an earlier outcome with the same text. */
export function showOutcome(outcome: Outcome): void {
  const others = outcomes.get().filter(({ text }) => text !== outcome.text);
  outcomes.set([{ ...outcome, timeMs: systemClock.nowMs() }, ...others]);
}

function dismiss(outcome: Outcome): void {
  outcomes.set(outcomes.get().filter((other) => other !== outcome));
}

function Follower({ outcome, follow }: { outcome: Outcome; follow: Loader<Outcome | undefined> }) {
  const { data: next } = useResource(follow, FOLLOW_MS);
  useEffect(() => {
    if (next === undefined) return;
    dismiss(outcome);
    showOutcome(next);
  }, [outcome, next]);
  return null;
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
          <Button onClick={() => dismiss(outcome)}>Dismiss</Button>
          {outcome.follow && <Follower outcome={outcome} follow={outcome.follow} />}
        </Notice>
      ))}
    </section>
  );
}
