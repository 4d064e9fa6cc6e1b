/** Keeps the latest result of `nextStep`, and tells operators of a wait that lasts. */
import type { NodeContext } from '../replication/nodeContext.js';
import { type Phase, type Step, WAIT_REASONS, type Wait } from './roleState.js';

/** A wait is reported after this time, which a normal hand-over or failover does not reach. */
const LASTING_MS = 3_000;

const CONSEQUENCES: Readonly<Record<Phase, string>> = {
  serving: 'runs no edits',
  takingOver: 'serves no new keys',
  steppingDown: 'is stepping down',
  catchingUp: 'is not in sync',
  awaitingRestoration: 'has not been restored',
};

export interface LastingWait extends Wait {
  /** How long the node has waited without a break, perhaps for several reasons in turn. */
  readonly forMs: number;
}

export class WaitReporter {
  readonly #deps: Pick<NodeContext, 'clock' | 'log'>;
  #step: Step = { phase: 'serving' };
  #sinceMs: number | undefined;
  #logged: (Wait & { readonly atMs: number }) | undefined;

  constructor(deps: Pick<NodeContext, 'clock' | 'log'>) {
    this.#deps = deps;
  }

  get phase(): Phase {
    return this.#step.phase;
  }

  get lastingWait(): LastingWait | undefined {
    const { wait } = this.#step;
    const nowMs = this.#deps.clock.monotonicMs();
    const forMs = nowMs - (this.#sinceMs ?? nowMs);
    return wait !== undefined && forMs >= LASTING_MS ? { ...wait, forMs } : undefined;
  }

  /** The lasting wait in words that follow the node's name in the cluster status. */
  get issue(): string | undefined {
    const wait = this.lastingWait;
    if (wait === undefined) return undefined;
    const reason = WAIT_REASONS[wait.waitsFor].replace('PEER', wait.peer ?? '');
    const seconds = Math.round(wait.forMs / 1000);
    return `${CONSEQUENCES[this.phase]}: it has waited ${seconds} s, and now waits for ${reason}`;
  }

  record(step: Step): void {
    const { clock, log } = this.#deps;
    const atMs = clock.monotonicMs();
    const logged = this.#logged;
    this.#step = step;
    if (step.wait === undefined) {
      const waitedMs = Math.round(atMs - (this.#sinceMs ?? atMs));
      if (logged !== undefined) log.info({ waitedMs }, 'this node waits no longer for its roles');
      this.#sinceMs = undefined;
      this.#logged = undefined;
      return;
    }
    this.#sinceMs ??= atMs;
    const { waitsFor, peer } = step.wait;
    const isKnown = logged?.waitsFor === waitsFor && logged.peer === peer;
    if (isKnown || atMs - (logged?.atMs ?? this.#sinceMs) < LASTING_MS) return;
    this.#logged = { ...step.wait, atMs };
    // Catching up takes as long as the data needs, so it is no sign of a fault.
    const level = step.phase === 'catchingUp' ? 'info' : 'warn';
    const fields = { phase: step.phase, waitsFor, peer, reason: this.issue };
    log[level](fields, 'this node waits for its roles');
  }
}
