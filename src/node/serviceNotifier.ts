/**
 * Reports a node's state to systemd (`Type=notify`, see sd_notify(3)).
 *
 * READY does not wait for the cluster: nodes that are started one after another would otherwise
 * wait for a majority that is started only once they are ready. All timers run on the main event
 * loop, so the watchdog expires if that loop hangs. It is not fed while an I/O thread is stuck.
 */
import { execFile } from 'node:child_process';
import { getSystemErrorName, promisify } from 'node:util';
import { type NotReadyReason, STARTING_MESSAGE } from '../admin/readiness.js';
import { messageOf } from '../base/errors.js';
import { loadNativeFunction } from '../base/ffi.js';
import type { Logger } from '../base/logger.js';
import { MAX_TIMER_MS, type Timer, type Timers } from '../base/timers.js';
import type { Environment } from '../config/variables.js';

const NOT_READY_STATUSES = {
  STARTING: 'waiting for the cluster',
  NO_MAJORITY: 'waiting for the cluster',
  RECOVERING: 'recovering',
  CLOCK_SKEW: 'clock skew',
  DISK_FAILED: 'disk failed',
  THREAD_STUCK: 'thread stuck',
  RESTARTING: 'restarting threads',
  SHUTTING_DOWN: 'draining',
} as const;

export type NodeStatus =
  | 'loading'
  | 'serving'
  | (typeof NOT_READY_STATUSES)[NotReadyReason['code']]
  | `waiting for the cluster: ${string}`;

export function nodeStatusOf(reason: NotReadyReason | undefined): NodeStatus {
  if (reason === undefined) return 'serving';
  const { code, message } = reason;
  return code === 'STARTING' && message !== STARTING_MESSAGE
    ? `${NOT_READY_STATUSES[code]}: ${message}`
    : NOT_READY_STATUSES[code];
}

/** Sends one datagram of `NAME=value` assignments. */
export type SendNotification = (assignments: readonly string[]) => Promise<void>;

export interface ServiceNotifierDeps {
  readonly send: SendNotification;
  /** The watchdog timeout, if the service has one. */
  readonly watchdogMs: number | undefined;
  readonly timers: Timers;
  readonly log: Logger;
}

const STATUS_POLL_MS = 250;
/** While the node loads, the start timeout is extended at this interval, by `EXTENSION_USEC`. */
const EXTEND_INTERVAL_MS = 5_000;
const EXTENSION_USEC = 60_000_000;
const COMMAND_TIMEOUT_MS = 2_000;

export class ServiceNotifier {
  readonly #deps: ServiceNotifierDeps;
  /** Unsent assignments by name. A slow sender cannot make this grow. */
  readonly #pending = new Map<string, string>();
  readonly #watchdog: Timer | undefined;
  /** Extends the start timeout while loading, and polls the status afterwards. */
  #phaseTimer: Timer;
  #sending: Promise<void> | undefined;
  #status: NodeStatus = 'loading';
  #hasWarned = false;

  /** Reports that the node is loading. */
  constructor(deps: ServiceNotifierDeps) {
    this.#deps = deps;
    const { timers, watchdogMs } = deps;
    const extension = { EXTEND_TIMEOUT_USEC: String(EXTENSION_USEC) };
    this.#notify({ STATUS: this.#status, ...extension });
    this.#phaseTimer = timers.every(EXTEND_INTERVAL_MS, () => this.#notify(extension)).unref();
    if (watchdogMs === undefined) return;
    const periodMs = Math.min(watchdogMs / 2, MAX_TIMER_MS);
    const feed = (): void => {
      if (this.#status !== NOT_READY_STATUSES.THREAD_STUCK) this.#notify({ WATCHDOG: '1' });
    };
    this.#watchdog = timers.every(periodMs, feed).unref();
  }

  /** Reports that the node listens, and from then on every change of `status`. */
  ready(status: () => NodeStatus): void {
    this.#phaseTimer.cancel();
    this.#status = status();
    this.#notify({ READY: '1', STATUS: this.#status });
    const poll = (): void => {
      const previous = this.#status;
      this.#status = status();
      if (this.#status !== previous) this.#notify({ STATUS: this.#status });
    };
    this.#phaseTimer = this.#deps.timers.every(STATUS_POLL_MS, poll).unref();
  }

  /** The node ends itself after `timeoutMs`, and systemd is asked to wait as long. */
  stopping(timeoutMs: number): void {
    this.#phaseTimer.cancel();
    this.#notify({ STOPPING: '1', STATUS: 'draining', EXTEND_TIMEOUT_USEC: `${1000 * timeoutMs}` });
  }

  /** Stops the timers, and resolves once nothing is left to send. Never rejects. */
  async close(): Promise<void> {
    this.#phaseTimer.cancel();
    this.#watchdog?.cancel();
    await this.#sending;
  }

  #notify(assignments: Readonly<Record<string, string>>): void {
    for (const [name, value] of Object.entries(assignments)) this.#pending.set(name, value);
    this.#sending ??= this.#flush();
  }

  /** Sends one datagram at a time, so that an old status cannot overtake a newer one. */
  async #flush(): Promise<void> {
    while (this.#pending.size > 0) {
      const assignments = [...this.#pending].map(([name, value]) => `${name}=${value}`);
      this.#pending.clear();
      await this.#deps.send(assignments).catch((error: unknown) => this.#warnOnce(error));
    }
    this.#sending = undefined;
  }

  #warnOnce(error: unknown): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const message = 'failed to notify systemd; further failures are not logged';
    this.#deps.log.warn({ reason: messageOf(error) }, message);
  }
}

/** The watchdog timeout, unless there is none or it applies to another process. */
export function watchdogMsOf(environment: Environment, pid: number): number | undefined {
  const { WATCHDOG_USEC: usec, WATCHDOG_PID: watchedPid } = environment;
  if (watchedPid && Number(watchedPid) !== pid) return undefined;
  return Number(usec) > 0 ? Number(usec) / 1000 : undefined;
}

/** Node.js has no unix datagram sockets, so this calls libsystemd through the koffi FFI. */
function librarySender(): SendNotification | undefined {
  const notify = loadNativeFunction('int sd_notify(int, const char *)', 'libsystemd.so.0');
  if (notify === undefined) return undefined;
  return async (assignments) => {
    const result = notify(0, assignments.join('\n'));
    if (result < 0) throw new Error(`sd_notify failed with ${getSystemErrorName(result)}`);
  };
}

/** Runs `systemd-notify`, which needs `NotifyAccess=all`. It inherits no secrets. */
export function commandSender({ PATH, NOTIFY_SOCKET }: Environment): SendNotification {
  const env = { PATH, NOTIFY_SOCKET };
  const options = { env, timeout: COMMAND_TIMEOUT_MS, killSignal: 'SIGKILL' } as const;
  return async (assignments) => {
    await promisify(execFile)('systemd-notify', assignments, options);
  };
}

/** Starts notifying the socket in this process's `NOTIFY_SOCKET`. */
export function openServiceNotifier(timers: Timers, log: Logger): ServiceNotifier {
  const send = librarySender() ?? commandSender(process.env);
  const watchdogMs = watchdogMsOf(process.env, process.pid);
  return new ServiceNotifier({ send, watchdogMs, timers, log });
}
