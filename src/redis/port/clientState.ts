/**
 * The state that a RESP client builds up with its commands: its name, database, transaction,
 * subscriptions and tracking. RESET returns it to that of a new connection.
 */

import type { Socket } from 'node:net';
import { describeConnection, type Unblocking } from '../../pipeline/sessions/session.js';
import type { ClientDescription } from '../../protocol/http/diagnostics.js';
import type { RespVersion } from '../../protocol/resp/reply.js';
import type { ClientConnection } from '../../server/ports/clientConnection.js';
import {
  type Blocking,
  type ConnectionHost,
  type Tracking,
  Transaction,
} from './connectionState.js';
import type { ReplyQueue } from './replyQueue.js';
import type { RespLogin } from './respLogin.js';
import type { RespSession } from './respSession.js';
import type { Redirect } from './serverCommand.js';

export abstract class ClientState {
  abstract readonly session: RespSession;
  abstract readonly replies: ReplyQueue;
  abstract readonly login: RespLogin;
  abstract readonly info: string;
  readonly host: ConnectionHost;
  readonly id: number;
  readonly socket: Socket;
  readonly openedMs: number;
  name = '';
  libraryName = '';
  libraryVersion = '';
  subscriptionCount = 0;
  redirect: Redirect | undefined;
  refusedCommands: ReadonlySet<string> | undefined;
  transaction = new Transaction();
  tracking: Tracking | undefined;
  blocking: Blocking | undefined;
  readonly #connection: ClientConnection;
  readonly #resetListeners: (() => void)[] = [];

  constructor(host: ConnectionHost, connection: ClientConnection, id: number) {
    this.host = host;
    this.id = id;
    this.socket = connection.socket;
    this.openedMs = host.thread.clock.monotonicMs();
    this.#connection = connection;
  }

  get version(): RespVersion {
    return this.replies.version;
  }

  set version(version: RespVersion) {
    this.replies.version = version;
  }

  get database(): number {
    return this.session.database;
  }

  set database(database: number) {
    this.session.database = database;
  }

  get isClosed(): boolean {
    return !this.session.isOpen;
  }

  get label(): string {
    return this.name === '' ? this.#connection.label : `${this.name} ${this.socket.remoteAddress}`;
  }

  /** WATCH and invalidations compare with the master's versions, so they need its values too. */
  get mayReadCopies(): boolean {
    return this.transaction.watched === undefined && this.tracking === undefined;
  }

  describe(nowMs: number): ClientDescription {
    return describeConnection(this.session, {
      name: this.name,
      address: this.socket.remoteAddress ?? '',
      protocol: 'resp',
      age_ms: nowMs - this.openedMs,
      frames: this.replies.recorder.commands,
      resp: this.info,
    });
  }

  unblock({ id = this.id, fails }: Unblocking): boolean {
    if (!this.blocking?.isBlocked || id !== this.id) return false;
    this.blocking.release(fails);
    return true;
  }

  onReset(listener: () => void): void {
    if (this.isClosed) listener();
    else this.#resetListeners.push(listener);
  }

  reset(): void {
    this.callResetListeners();
    this.transaction = new Transaction();
    this.version = 2;
    this.replies.setMode('ON');
    this.name = '';
    this.database = 0;
    this.resetReads();
    this.login.logOut();
  }

  protected resetReads(): void {
    const { respReads, routing } = this.host.thread.limits;
    const isLocal = respReads === 'local' || routing === 'nearest';
    this.session.prefersLocalReads = isLocal && this.host.kind === 'port';
  }

  protected callResetListeners(): void {
    for (const listener of this.#resetListeners.splice(0)) listener();
  }
}
