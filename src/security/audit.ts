/** The audit log. Its events never contain a credential, a key or a value. */
import type { Runtime } from '../base/runtime.js';
import type { StatusName } from '../protocol/status.js';

/** The reasons for a refusal, as in the audit log and in `orlop_refusals_total`, with statuses. */
export const STATUS_BY_RULE = {
  authentication: 'UNAUTHENTICATED',
  client_certificate: 'UNAUTHENTICATED',
  login_backoff: 'RATE_LIMITED',
  login_unavailable: 'BUSY',
  role: 'FORBIDDEN',
  denied_address: 'FORBIDDEN',
  unlisted_address: 'FORBIDDEN',
  address_connections: 'RATE_LIMITED',
  user_connections: 'RATE_LIMITED',
  address_rate: 'RATE_LIMITED',
  user_rate: 'RATE_LIMITED',
  denied_command: 'FORBIDDEN',
  size: 'TOO_LARGE',
  work: 'TOO_LARGE',
} as const satisfies Record<string, StatusName>;
export type Rule = keyof typeof STATUS_BY_RULE;
export const RULES = Object.keys(STATUS_BY_RULE) as readonly Rule[];

export interface AuditEvent {
  readonly event: 'login' | 'refusal' | 'revocation' | 'admin';
  readonly outcome: 'failed' | 'refused' | 'closed' | 'allowed' | 'succeeded' | 'aborted';
  /** `-` if unknown. A name that is not in the users file is not logged: it may be a password. */
  readonly user: string;
  readonly address: string;
  /** The public id of the API key that the client has presented. */
  readonly key_id?: string | undefined;
  /** The name of a command or a route. */
  readonly action?: string | undefined;
  readonly rule?: Rule;
  /** Why a login failed. The client is not told. */
  readonly reason?: string;
  /** The path of an administrative HTTP request, and the status of its reply. */
  readonly path?: string;
  readonly status?: number | undefined;
  /** The new values of the settings that an action has changed. */
  readonly settings?: Readonly<Record<string, string>>;
  /** How many events this line stands for, if more than one. */
  readonly count?: number;
}

/** The client that an event is about. */
export type Origin = Pick<AuditEvent, 'user' | 'address' | 'key_id'>;

export const UNKNOWN_USER = '-';
export const UNKNOWN_ORIGIN: Origin = { user: UNKNOWN_USER, address: '-' };

/** Lines per second and thread. An attacker must not be able to fill the disk. */
const LINES_PER_SECOND = { login: 100, refusal: 10, revocation: 100 } as const;
const WINDOW_MS = 1000;

export interface AuditLogDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly write: (event: AuditEvent) => void;
}

interface Window {
  readonly endMs: number;
  lines: number;
  omitted: number;
}

/** Writes every administrative action. Other events beyond the limit become one summary line. */
export class AuditLog {
  readonly #deps: AuditLogDeps;
  /** By event and rule, so that a flood of one kind cannot hide another. */
  readonly #windows = new Map<string, Window>();

  constructor(deps: AuditLogDeps) {
    this.#deps = deps;
  }

  record(event: AuditEvent): void {
    if (event.event === 'admin' || this.#admits(event, LINES_PER_SECOND[event.event]))
      this.#deps.write(event);
  }

  #admits({ event, outcome, rule }: AuditEvent, maxLines: number): boolean {
    const { clock, timers, write } = this.#deps;
    const nowMs = clock.monotonicMs();
    const kind = rule ?? event;
    const previous = this.#windows.get(kind);
    const isCurrent = previous !== undefined && nowMs < previous.endMs;
    const window = isCurrent ? previous : { endMs: nowMs + WINDOW_MS, lines: 0, omitted: 0 };
    this.#windows.set(kind, window);
    if (window.lines++ < maxLines) return true;
    if (window.omitted++ > 0) return false;
    const summary = { event, outcome, ...UNKNOWN_ORIGIN, ...(rule && { rule }) };
    const summarize = (): void => {
      if (this.#windows.get(kind) === window) this.#windows.delete(kind);
      write({ ...summary, count: window.omitted });
    };
    timers.after(window.endMs - nowMs, summarize).unref();
    return false;
  }
}
