/**
 * One thread's requests as they arrive, for `orlop monitor`, the console and MONITOR
 * (docs/operating/monitoring.md).
 *
 * A viewer polls. Its first poll opens a subscription, and each one takes what has been kept since
 * the last: all matching requests, or a uniform sample of them (Vitter's algorithm R). So a slow
 * viewer holds up nothing, and one that is gone is forgotten when its lease ends. A stream would
 * need flow control and cleanup across threads and nodes.
 */
import { asBuffer } from '../../base/asBuffer.js';
import type { Clock } from '../../base/clock.js';
import { isDatabase } from '../../base/databases.js';
import type { Random } from '../../base/random.js';
import { DEFAULT_WORK_LIMITS, WorkBudget } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import type { LiveRequest } from '../../protocol/http/diagnostics.js';
import { type KeyPrefix, KeyScope } from '../../security/roles.js';
import type { Protocol } from '../requestStats/requestTable.js';
import { jsonKeyOfSample, sampledName } from './sampledKey.js';

export const MAX_VIEWERS = 16;
export const LEASE_MS = 10_000;
export const KEPT_REQUESTS = 256;
/** The limits of Redis' slow log, and one for all arguments together. */
export const MAX_SHOWN_ARGUMENTS = 32;
const MAX_ARGUMENT_BYTES = 128;
const MAX_ARGUMENTS_BYTES = 512;
/** Decoding a value holds up its thread, so it gets about a millisecond. */
const DECODING_LIMITS = { ...DEFAULT_WORK_LIMITS, maxWork: 1000 };
/** A label ends with the address, after a name of the client's choice. */
const MAX_LABEL_LENGTH = 128;
/** Their arguments may be credentials. An unknown command may be a misspelled one of them. */
const HAS_SECRETS = /^(auth|hello|config|acl|migrate|unknown)$/;
export const NO_ARGUMENTS = { keys: [], args: [], argumentCount: 0, hasOnlyOwnData: true };
const REDACTED = { keys: [], args: [Buffer.from('(redacted)')], argumentCount: 1 };

export interface MonitorQuery {
  /** Names the viewer, and includes its user. */
  readonly id: string;
  /** The prefixes of the keys that the viewer may read. */
  readonly readable: readonly KeyPrefix[];
  readonly prefix?: string | undefined;
  /** A part of the client's label. */
  readonly client?: string | undefined;
  readonly database?: number | undefined;
}

export interface MonitorReport {
  /** This poll has opened the subscription. */
  readonly started: boolean;
  /** The matching requests since the last poll, of which `requests` may be a sample. */
  readonly matched: number;
  readonly requests: readonly LiveRequest[];
}

export interface MonitoredClient {
  readonly protocol: Protocol;
  readonly label: string;
}

/** Its bytes need to be valid only during `offer`. */
export interface ArrivingRequest {
  readonly command: string;
  readonly database: number;
  readonly isStrong?: boolean;
  /** Names in the database. */
  readonly keys: readonly Uint8Array[];
  /** The first of the `argumentCount` arguments after the command's name, including keys. */
  readonly args: readonly Uint8Array[];
  readonly argumentCount: number;
  /** The arguments tell nothing about other keys than `keys`. Those of a script may. */
  readonly hasOnlyOwnData: boolean;
  /** The value in the last argument, if its client has declared it as MessagePack. */
  readonly messagePack?: Uint8Array | undefined;
}

/** Returns undefined if the MessagePack is malformed, or exceeds the running budget. */
export type ConvertToJson = (messagePack: Uint8Array) => string | undefined;

function shownArguments(request: ArrivingRequest, toJson: ConvertToJson | undefined): string[] {
  const { messagePack, argumentCount } = request;
  const json = messagePack && new WorkBudget(DECODING_LIMITS).run(() => toJson?.(messagePack));
  const args = json ? [...request.args.slice(0, -1), Buffer.from(json)] : request.args;
  const shown: string[] = [];
  let bytes = 0;
  for (const argument of args) {
    if (shown.length === MAX_SHOWN_ARGUMENTS || bytes >= MAX_ARGUMENTS_BYTES) break;
    const text = asBuffer(argument).toString('latin1', 0, MAX_ARGUMENT_BYTES);
    const cut = argument.length - text.length;
    shown.push(cut > 0 ? `${text}... (${cut} more bytes)` : text);
    bytes += text.length;
  }
  const omitted = argumentCount - shown.length;
  return omitted > 0 ? [...shown, `... (${omitted} more arguments)`] : shown;
}

/** One viewer's requests between two polls. */
class Subscription {
  readonly query: MonitorQuery;
  readonly expiresMs: number;
  /** In the order of their arrival. */
  readonly requests: LiveRequest[] = [];
  matched = 0;
  readonly #readable: KeyScope;
  /** The filter sees only readable keys, or its matches would reveal the others. */
  readonly #wanted: KeyScope;

  constructor(query: MonitorQuery, expiresMs: number) {
    this.query = query;
    this.expiresMs = expiresMs;
    this.#readable = new KeyScope(query.readable);
    this.#wanted = this.#readable.intersect(new KeyScope([query.prefix ?? '']));
  }

  offer(
    from: MonitoredClient,
    request: ArrivingRequest,
    show: () => string[],
    clock: Clock,
    random: Random,
  ): void {
    const { command, database, keys } = request;
    const { query, requests } = this;
    if (database !== (query.database ?? database)) return;
    if (query.client && !from.label.includes(query.client)) return;
    const key = keys.find((name) => hasKey(this.#wanted, database, name));
    if (key === undefined && query.prefix) return;
    if (++this.matched > KEPT_REQUESTS) {
      const replaced = random.below(this.matched);
      if (replaced >= KEPT_REQUESTS) return;
      requests.splice(replaced, 1);
    }
    requests.push({
      time_ms: clock.nowMs(),
      protocol: from.protocol,
      client: from.label.slice(-MAX_LABEL_LENGTH),
      command,
      ...(database > 0 && { database }),
      ...(request.isStrong && { strong: true }),
      ...(key && jsonKeyOfSample(sampledName(database, key))),
      ...(this.#maySeeArguments(request) && { arguments: show() }),
    });
  }

  #maySeeArguments(request: ArrivingRequest): boolean {
    const { database, keys } = request;
    if (this.#readable.hasAllKeys || request.argumentCount === 0) return true;
    if (keys.length === 0) return false;
    if (!request.hasOnlyOwnData) return this.#readable.hasDatabase(database);
    return keys.every((key) => hasKey(this.#readable, database, key));
  }
}

function hasKey(scope: KeyScope, database: number, name: Uint8Array): boolean {
  return scope.hasDatabase(database) || scope.includesName(database, viewOf(name), 0, name.length);
}

export class RequestMonitor {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #toJson: ConvertToJson | undefined;
  /** The one that expires first is first. */
  readonly #subscriptions: Subscription[] = [];

  constructor(clock: Clock, random: Random, toJson?: ConvertToJson) {
    this.#toJson = toJson;
    this.#clock = clock;
    this.#random = random;
  }

  /** Ask before preparing anything for `offer`. Without a viewer, this is the only cost. */
  hasViewers(): boolean {
    if (this.#subscriptions.length === 0) return false;
    this.#expire();
    return this.#subscriptions.length > 0;
  }

  #expire(): void {
    const nowMs = this.#clock.monotonicMs();
    while ((this.#subscriptions[0]?.expiresMs ?? nowMs) < nowMs) this.#subscriptions.shift();
  }

  offer(from: MonitoredClient, request: ArrivingRequest): void {
    const shown = HAS_SECRETS.test(request.command) ? { ...request, ...REDACTED } : request;
    let args: string[] | undefined;
    const show = (): string[] => (args ??= shownArguments(shown, this.#toJson));
    for (const subscription of this.#subscriptions)
      subscription.offer(from, shown, show, this.#clock, this.#random);
  }

  /** For the scans of the whole cluster, which do not pass the pipeline. */
  offerScan(from: MonitoredClient, database: number): void {
    if (this.hasViewers() && isDatabase(database))
      this.offer(from, { ...NO_ARGUMENTS, command: 'scan', database });
  }

  /** Returns null if there are too many viewers. */
  poll(query: MonitorQuery): MonitorReport | null {
    const subscriptions = this.#subscriptions;
    this.#expire();
    const at = subscriptions.findIndex((it) => it.query.id === query.id);
    const [last] = at < 0 ? [] : subscriptions.splice(at, 1);
    if (subscriptions.length === MAX_VIEWERS) return null;
    subscriptions.push(new Subscription(query, this.#clock.monotonicMs() + LEASE_MS));
    // What was kept for another filter, or for a role that has since changed, must not be shown.
    if (last === undefined || JSON.stringify(last.query) !== JSON.stringify(query))
      return { started: true, matched: 0, requests: [] };
    return { started: false, matched: last.matched, requests: last.requests };
  }
}
