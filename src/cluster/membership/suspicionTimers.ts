/**
 * Runs a suspicion timer for each suspect member. Suspects whose probe failed here are also pinged
 * directly, so that they can refute early (Lifeguard's buddy system).
 */
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { GossipMember } from './member.js';
import type { MemberList } from './memberList.js';
import type { Overload } from './overload.js';
import { Suspicion, suspicionBounds } from './suspicion.js';

/** How often a suspect is pinged by a node whose probe of it failed. */
const REMIND_INTERVAL_MS = 300;

export interface SuspectsDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly memberList: MemberList;
  readonly overload: Pick<Overload, 'factor'>;
  /** `--failure-timeout` as a multiple of its default. */
  readonly timeoutScale: number;
  /** Called when a suspicion times out without a refutation. */
  readonly onTimeout: (member: GossipMember) => void;
  /** Pings a suspect to inform it of the suspicion. */
  readonly remind: (member: GossipMember) => void;
}

/** The active suspicions. */
export class Suspects {
  readonly #deps: SuspectsDeps;
  readonly #suspicions = new Map<string, Suspicion>();
  readonly #reminders = new Map<string, Timer>();

  constructor(deps: SuspectsDeps) {
    this.#deps = deps;
  }

  /** Starts or restarts the suspicion of a member. */
  begin(member: GossipMember): void {
    const { memberList, clock, timers, overload, timeoutScale, onTimeout } = this.#deps;
    this.end(member.id);
    const bounds = suspicionBounds(memberList.presentCount, timeoutScale);
    const deps = { bounds, clock, timers, overload, onTimeout: () => onTimeout(member) };
    this.#suspicions.set(member.id, new Suspicion(deps, member.suspectedBy));
  }

  /** Records an independent confirmation, and returns whether it counted. */
  confirm(id: string, suspectedBy: string): boolean {
    return this.#suspicions.get(id)?.confirm(suspectedBy) ?? false;
  }

  /** Cancels the suspicion of a member. */
  end(id: string): void {
    this.#suspicions.get(id)?.cancel();
    this.#suspicions.delete(id);
  }

  /** Pings a member repeatedly for as long as it is suspect. */
  remind(id: string, bootId: string): void {
    const { memberList, timers, overload, remind } = this.#deps;
    const member = memberList.get(id);
    if (member?.state !== 'suspect' || member.bootId !== bootId || this.#reminders.has(id)) return;
    remind(member);
    const timer = timers.after(overload.factor * REMIND_INTERVAL_MS, () => {
      this.#reminders.delete(id);
      this.remind(id, bootId);
    });
    this.#reminders.set(id, timer);
  }

  /** Cancels all timers. */
  stop(): void {
    for (const suspicion of this.#suspicions.values()) suspicion.cancel();
    for (const timer of this.#reminders.values()) timer.cancel();
    this.#suspicions.clear();
    this.#reminders.clear();
  }
}
