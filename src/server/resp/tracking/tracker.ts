/**
 * The tracking of one connection. A key is tracked before its read starts, and a push follows the
 * replies to all commands that have started. So the invalidation of a value never precedes it.
 */

import { coalesce, microtasks } from '../../../base/coalesce.js';
import { DATABASES, PREFIX_BYTES, PREFIX_MARK, storedKey } from '../../../base/databases.js';
import { MIB } from '../../../base/sizes.js';
import { viewOf } from '../../../protocol/bytes.js';
import { binaryName, CHANGE_SET } from '../../../protocol/changes.js';
import { maxNameBytes } from '../../../protocol/request.js';
import { push } from '../../../protocol/resp/reply.js';
import { FLAG_NO_VALUE, OP_GET } from '../../../protocol/wire.js';
import { keysOf } from '../../../redis/engine/redisCommand.js';
import {
  ClientPrincipal,
  poolUserOf,
  readableKeys,
  userOf,
} from '../../../security/clientPrincipal.js';
import type { Principal } from '../../../security/principal.js';
import { KeyScope } from '../../../security/roles.js';
import type { ConnectionState, QueuedCommand, Tracking } from '../connectionState.js';
import { OwnWrites } from './ownWrites.js';
import { type Invalidations, type Redirects, sendInvalidations } from './redirects.js';
import type { Change, Reader, TrackedKeys } from './trackedKeys.js';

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
  readonly keys = new Set<string>();
  keyBytes = 0;
  user: string | null = null;
  isRedirectBroken = false;
  /** CLIENT CACHING has been sent for the next command. */
  isNextMarked = false;
  readonly #client: ConnectionState;
  readonly #table: TrackedKeys;
  readonly #redirects: Redirects;
  #options: TrackingOptions;
  #ownWrites: OwnWrites | undefined;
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
    return this.#pendingBytes + prefixBytes + (this.#ownWrites?.memoryBytes ?? 0);
  }

  /** No command of the connection may be in progress. */
  configure(options: TrackingOptions): void {
    this.#options = options;
    this.isRedirectBroken = false;
    if (!options.isNoLoop) this.#ownWrites = undefined;
    else this.#ownWrites ??= new OwnWrites((key) => this.#onOtherWrite(key));
    this.#client.session.callObserver = this.#ownWrites;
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
    const isSame = user === this.user && `${scope.prefixes}` === `${this.#scope.prefixes}`;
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

  /** For CLIENT CACHING. In a transaction, `beforeKeys` has already applied it. */
  mark(): void {
    if (!this.#isInTransaction) this.isNextMarked = true;
  }

  beforeKeys(commands: readonly QueuedCommand[]): void {
    const { database, redirect } = this.#client;
    const { mode, isNoLoop } = this.#options;
    this.checkAccess();
    let isMarked = this.#isMarked;
    for (const { command, args } of commands) {
      isMarked ||= command.name === 'client|caching';
      if (!('keys' in command)) continue;
      const isWrite = command.category === 'write';
      const isWanted = mode === 'optin' ? isMarked : mode !== 'optout' || !isMarked;
      const isTracked = isWanted && (!isWrite || command.group === 'scripting');
      for (const name of keysOf(command.keys, args)) {
        if (name.length === 0 || name.length > maxNameBytes(database, name)) continue;
        const key = binaryName(storedKey(database, name));
        // The stream would report it only after the client's next read from its cache.
        if (isWrite && !isNoLoop && mode !== 'bcast') this.#invalidateIfTracked(key);
        if (isTracked && redirect?.errorFor(name, 0, name.length) === undefined)
          this.#track(key, name);
      }
    }
    this.#client.submit();
  }

  #track(key: string, name: Buffer): void {
    if (!this.#mayRead(key) || (this.#options.mode === 'bcast' && !this.matches(key))) return;
    this.#ownWrites?.onRead(key);
    const onProbe = this.#table.read(this, key);
    const probe = { opcode: OP_GET, flags: FLAG_NO_VALUE, key: name };
    if (onProbe !== undefined) this.#client.session.addRequest(probe, onProbe);
  }

  matches(key: string): boolean {
    const at = nameAt(key);
    return this.#options.prefixes.some((prefix) => key.startsWith(prefix, at));
  }

  onInvalid(key: string, change?: Change): void {
    if (change !== undefined && this.#options.mode === 'bcast') return;
    // With NOLOOP the client keeps the value that it wrote, so the key stays tracked.
    if (change && this.#ownWrites && this.#table.follow(this, change))
      this.#ownWrites.onChange(change);
    else this.#invalidate(key);
  }

  /** For a change that `matches`. Other connections may read the key, so it is followed. */
  onBroadcast(change: Change): void {
    if (!this.#mayRead(change.key)) return;
    if (change.kind === CHANGE_SET) this.#table.follow(this, change);
    if (this.#ownWrites === undefined) this.#invalidate(change.key);
    else this.#ownWrites.onChange(change);
  }

  #onOtherWrite(key: string): void {
    if (this.#options.mode !== 'bcast') this.#table.remove(this, key);
    this.#invalidate(key);
  }

  #invalidateIfTracked(key: string): void {
    if (this.#table.remove(this, key)) this.#invalidate(key);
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
    else this.#ownWrites?.clear();
  }

  flush(): void {
    this.#table.removeAll(this);
    this.#ownWrites?.clear();
    this.#flushClient();
  }

  #flushClient(): void {
    this.#mustFlush = true;
    this.#pending.clear();
    this.#pendingBytes = 0;
    this.#sendSoon();
  }

  send(): void {
    if (this.#isStopped || this.#isSending || (this.#pending.size === 0 && !this.#mustFlush))
      return;
    const client = this.#client;
    const { mode, redirect: clientId } = this.#options;
    const names = [...this.#pending];
    let messages: Invalidations = mode === 'bcast' ? [names] : names.map((name) => [name]);
    if (this.#mustFlush) messages = [null];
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
