/**
 * The tracking of one connection. The invalidations for an own write have a place right behind its
 * reply. Any other push follows the replies to all commands that have started. So the invalidation
 * of a value never precedes it.
 */

import { isDeepStrictEqual } from 'node:util';
import { coalesce, microtasks } from '../../../base/coalesce.js';
import { DATABASES, PREFIX_BYTES, PREFIX_MARK } from '../../../base/databases.js';
import { MIB } from '../../../base/sizes.js';
import { viewOf } from '../../../protocol/bytes.js';
import { CHANGE_READ, CHANGE_SET, UNTRACKABLE_VERSION } from '../../../protocol/changes.js';
import { push } from '../../../protocol/resp/reply.js';
import {
  ClientPrincipal,
  poolUserOf,
  readableKeys,
  userOf,
} from '../../../security/clientPrincipal.js';
import type { Principal } from '../../../security/principal.js';
import { KeyScope } from '../../../security/roles.js';
import type { ConnectionState, QueuedCommand, Tracking } from '../connectionState.js';
import { SeveralReplies } from '../serverCommand.js';
import { OwnCalls } from './ownCalls.js';
import { type Invalidations, pushesOf, type Redirects, sendInvalidations } from './redirects.js';
import { ABSENT, type Change, hasSeen, type Reader, type TrackedKeys } from './trackedKeys.js';

export interface TrackingOptions {
  readonly mode: 'default' | 'bcast' | 'optin' | 'optout';
  /** As Latin-1. Only `bcast` has any. */
  readonly prefixes: readonly string[];
  readonly isNoLoop: boolean;
  /** The id of the connection that gets the invalidations, or 0. */
  readonly redirect: number;
}

/** More unsent invalidations than this are replaced by a flush. */
const MAX_PENDING_BYTES = MIB;
const PENDING_OVERHEAD_BYTES = 48;
const NO_KEYS = new KeyScope([]);

/** Where the name starts in a stored key that is held as Latin-1. */
export const nameAt = (key: string): number =>
  key.charCodeAt(0) === PREFIX_MARK && key.charCodeAt(1) < DATABASES ? PREFIX_BYTES : 0;

/** BCAST reveals the names of keys, as a watch does. */
export function mayBroadcast(principal: Principal): boolean {
  if (!(principal instanceof ClientPrincipal)) return true;
  return principal.privileges.checkCommand('read', ['watch', 'changes']) === undefined;
}

export class Tracker implements Reader, Tracking {
  readonly keys = new Map<string, bigint>();
  keyBytes = 0;
  user: string | null = null;
  isRedirectBroken = false;
  /** CLIENT CACHING has been sent for the next command. */
  isNextMarked = false;
  readonly #client: ConnectionState;
  readonly #table: TrackedKeys;
  readonly #redirects: Redirects;
  readonly #calls = new OwnCalls({
    onCall: (isReadOnly) => this.#onCall(isReadOnly),
    onChange: (change) => this.#apply(change),
  });
  #options: TrackingOptions;
  #principal: Principal | undefined;
  #scope = NO_KEYS;
  #isMarked = false;
  #isInTransaction = false;
  /** The names to invalidate. */
  readonly #pending = new Set<string>();
  #pendingBytes = 0;
  #mustFlush = false;
  /** Another thread has not yet taken the last invalidations. */
  #isSending = false;
  #isStopped = false;
  readonly #sendSoon: () => void;

  constructor(
    client: ConnectionState,
    options: TrackingOptions,
    { table, redirects }: { readonly table: TrackedKeys; readonly redirects: Redirects },
  ) {
    this.#client = client;
    this.#options = options;
    this.#table = table;
    this.#redirects = redirects;
    this.#sendSoon = coalesce(microtasks, () => client.host.thread.guard(() => this.send()));
    client.session.callObserver = this.#calls;
    this.configure(options);
    this.checkAccess();
  }

  get options(): TrackingOptions {
    return this.#options;
  }

  get flags(): string {
    return `t${this.isRedirectBroken ? 'R' : ''}${this.#options.mode === 'bcast' ? 'B' : ''}`;
  }

  get memoryBytes(): number {
    const prefixBytes = this.#options.prefixes.reduce((sum, { length }) => sum + length, 0);
    return this.#pendingBytes + prefixBytes + this.#calls.memoryBytes;
  }

  /** No command of the connection may be in progress. */
  configure(options: TrackingOptions): void {
    this.#options = options;
    this.isRedirectBroken = false;
    this.#client.session.memory?.onBuffered(this.memoryBytes);
  }

  stop(): void {
    this.#isStopped = true;
    this.#table.removeAll(this);
    this.#client.session.callObserver = undefined;
  }

  /** Applies a new login or a reloaded role. The client must forget what it may no longer read. */
  checkAccess(): void {
    const { principal } = this.#client;
    if (principal === this.#principal) return;
    const isDenied = this.#options.mode === 'bcast' && !mayBroadcast(principal);
    const scope = isDenied ? NO_KEYS : readableKeys(principal);
    const user = poolUserOf(principal);
    const isSame = user === this.user && isDeepStrictEqual(scope.prefixes, this.#scope.prefixes);
    if (this.#principal !== undefined && !isSame) this.flush();
    this.#principal = principal;
    this.#scope = scope;
    this.user = user;
  }

  #mayRead(key: string): boolean {
    const scope = this.#scope;
    return scope.hasAllKeys || scope.includes(viewOf(Buffer.from(key, 'latin1')), 0, key.length);
  }

  onCommand(name: string): void {
    this.#isInTransaction = this.#client.transaction.queued !== undefined;
    if (this.#isInTransaction || name === 'client') return;
    this.#isMarked = this.isNextMarked;
    this.isNextMarked = false;
  }

  /** For CLIENT CACHING. In a transaction, `onExec` has already applied it. */
  mark(): void {
    if (!this.#isInTransaction) this.isNextMarked = true;
  }

  /** The list of a CALL does not say which command has read a key, so in doubt it is tracked. */
  onExec(commands: readonly QueuedCommand[]): void {
    if (this.#options.mode === 'optin')
      this.#isMarked ||= commands.some(({ command }) => command.name === 'client|caching');
  }

  #onCall(isReadOnly: boolean): (used: readonly Change[]) => void {
    const client = this.#client;
    const { mode, isNoLoop, redirect } = this.#options;
    const isWanted = mode === 'optin' ? this.#isMarked : mode !== 'optout' || !this.#isMarked;
    const mayPush = !isReadOnly && !isNoLoop && redirect === 0 && client.version === 3;
    const sequence = mayPush ? client.replies.reserveForPush() : undefined;
    return (used) => {
      const names: string[] = [];
      this.checkAccess();
      for (const change of used) {
        const { kind, key, version } = change;
        if (!this.#mayRead(key) || (mode === 'bcast' && !this.matches(key))) continue;
        if (kind === CHANGE_READ) {
          if (isWanted && version === UNTRACKABLE_VERSION) this.#invalidate(key);
          else if (isWanted) this.#table.read(this, key, version);
        } else if (this.#onOwnWrite(change)) {
          if (mayPush) names.push(key.slice(nameAt(key)));
          else this.#invalidate(key);
        }
      }
      if (sequence === undefined) return;
      client.complete(sequence, new SeveralReplies(pushesOf(client, this.#messagesOf(names))));
    };
  }

  /** Returns whether the client has to be told. */
  #onOwnWrite(change: Change): boolean {
    const { mode, isNoLoop } = this.#options;
    const copy = this.keys.get(change.key);
    if (mode === 'bcast') this.#followBroadcast(change);
    else if (copy === undefined || (copy === ABSENT && change.kind !== CHANGE_SET)) return false;
    // The client keeps the value that it wrote, so the key stays tracked.
    else if (isNoLoop) this.#table.follow(this, change);
    else this.#table.remove(this, change.key);
    return !isNoLoop;
  }

  matches(key: string): boolean {
    const at = nameAt(key);
    return this.#options.prefixes.some((prefix) => key.startsWith(prefix, at));
  }

  onDropped(key: string): void {
    this.#invalidate(key);
  }

  onChange(change: Change): void {
    // The stream reports every write to `onBroadcast`, so only expiry and eviction are news.
    if (this.#options.mode !== 'bcast' || (change.isInferred && change.kind !== CHANGE_SET))
      this.#calls.onChange(change);
  }

  /** For a change that `matches`. */
  onBroadcast(change: Change): void {
    if (!this.#mayRead(change.key)) return;
    this.#followBroadcast(change);
    this.#calls.onChange(change);
  }

  /** Other connections may read the key, so its expiry or eviction has to be reported too. */
  #followBroadcast(change: Change): void {
    if (change.kind === CHANGE_SET) this.#table.follow(this, change);
    else this.#table.remove(this, change.key);
  }

  /** The calls that started before the change was reported have been applied. */
  #apply(change: Change): void {
    const { mode, isNoLoop } = this.#options;
    const { key } = change;
    const isOwn = this.#calls.hasWritten(change);
    if (mode === 'bcast' && !change.isInferred) {
      if (!isOwn) this.#invalidate(key);
      return;
    }
    const copy = this.keys.get(key);
    if (copy === undefined || hasSeen(copy, change)) return;
    // An absent key has no version that would show the write to be older.
    if (isOwn && (isNoLoop || (copy === ABSENT && this.#calls.hasDeleted(key)))) return;
    this.#table.remove(this, key);
    this.#invalidate(key);
  }

  #invalidate(key: string): void {
    this.checkAccess();
    const name = key.slice(nameAt(key));
    if (this.#mustFlush || this.#pending.has(name) || !this.#mayRead(key)) return;
    this.#pending.add(name);
    this.#pendingBytes += PENDING_OVERHEAD_BYTES + name.length;
    this.#client.session.memory?.onBuffered(PENDING_OVERHEAD_BYTES + name.length);
    if (this.#pendingBytes > MAX_PENDING_BYTES) this.#flushClient();
    this.#sendSoon();
  }

  /** `prefix` is the `keyOfClear`. */
  onClear(prefix: Uint8Array): void {
    if (prefix.length === 0 || this.#scope.hasKeysUnder(prefix)) this.flush();
  }

  /** Changes may have been missed. */
  onReset(): void {
    if (this.keys.size > 0 || this.#options.mode === 'bcast') this.flush();
  }

  flush(): void {
    this.#table.removeAll(this);
    this.#flushClient();
  }

  #flushClient(): void {
    this.#mustFlush = true;
    this.#pending.clear();
    this.#pendingBytes = 0;
    this.#sendSoon();
  }

  #messagesOf(names: readonly string[]): Invalidations {
    const isOne = this.#options.mode === 'bcast' && names.length > 0;
    return isOne ? [names] : names.map((name) => [name]);
  }

  send(): void {
    if (this.#isStopped || this.#isSending || (this.#pending.size === 0 && !this.#mustFlush))
      return;
    const client = this.#client;
    const clientId = this.#options.redirect;
    const messages = this.#mustFlush ? [null] : this.#messagesOf([...this.#pending]);
    this.#mustFlush = false;
    this.#pending.clear();
    this.#pendingBytes = 0;
    if (clientId === 0) {
      if (client.version === 3) sendInvalidations(client, messages);
      return;
    }
    this.#isSending = true;
    this.#redirects.send({ clientId, user: userOf(client.principal), messages }, (isFound) => {
      this.#isSending = false;
      this.#sendSoon();
      if (isFound !== false || this.#isStopped || clientId !== this.#options.redirect) return;
      this.isRedirectBroken = true;
      if (client.version === 3) client.push(push(['tracking-redir-broken', clientId]));
    });
  }
}
