/** Reports of jobs that are not whole. Unlike a toast, each stays until the user dismisses it. */
import { authorization } from '../api/http.js';
import { Store, useStore } from '../store.js';
import { Button } from './button.tsx';
import { Notice } from './states.tsx';

export interface Outcome {
  readonly text: string;
  /** What was left out and why, or what else the user must know. */
  readonly details?: readonly string[];
}

const outcomes = new Store<readonly Outcome[]>([]);

authorization.subscribe(() => outcomes.set([]));

/** Replaces an earlier outcome with the same text. */
export function showOutcome(outcome: Outcome): void {
  outcomes.set([outcome, ...outcomes.get().filter(({ text }) => text !== outcome.text)]);
}

export function Outcomes() {
  const all = useStore(outcomes);
  if (all.length === 0) return null;
  return (
    <section className="outcomes stack" aria-label="Messages" aria-live="assertive">
      {all.map((outcome) => (
        <Notice key={outcome.text} tone="warn">
          <p>{outcome.text}</p>
          {outcome.details?.map((detail) => (
            <p key={detail}>{detail}</p>
          ))}
          <Button onClick={() => outcomes.set(all.filter((other) => other !== outcome))}>
            Dismiss
          </Button>
        </Notice>
      ))}
    </section>
  );
}
