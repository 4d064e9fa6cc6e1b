/** One thread's server of the Redis protocol. */

import { ignore } from '../../base/ignore.js';
import { keepHiddenClasses } from '../../base/v8.js';
import type { ClientConnection } from '../../server/ports/clientConnection.js';
import { ConnectionSet } from '../../server/ports/connectionSet.js';
import type {
  Mailbox,
  ProtocolHost,
  ProtocolServer,
  ProtocolServerFactory,
} from '../../server/ports/protocolServer.js';
import { type AttemptDeps, attemptDepsOf } from '../calls/attempt.js';
import { BATCH_AT, READ_AT } from '../engine/workspace.js';
import type { ThreadScripts } from '../scripting/threadScripts.js';
import { announceSwitches } from './admin/sentinel.js';
import { SlotRouting } from './admin/slotRouting.js';
import type { ConnectionHost } from './connectionState.js';
import { PORT_COMMANDS } from './portCommands.js';
import { CHECKS_PER_TIMEOUT } from './progressCheck.js';
import { ReadBatch } from './readBatch.js';
import { CommandSeries } from './recordedCommand.js';
import { largeWriters } from './replyQueue.js';
import { RespConnection } from './respConnection.js';
import { ID_STEP, type RespHost } from './serverCommand.js';
import { ThreadTracking } from './tracking/threadTracking.js';

/** Each way to a thread has client ids of its own. */
const FIRST_IDS = { port: 0, http: ID_STEP / 4, clusterPort: ID_STEP / 2 };

/** The buffers that a thread keeps for large replies that wait for those of other nodes. */
const MAX_SPARE_REPLY_BYTES = 16 * 1024 * 1024;

export class RespServer extends ConnectionSet implements ProtocolServer, ConnectionHost {
  readonly thread: ProtocolHost;
  readonly mailbox: Mailbox;
  readonly attemptDeps: AttemptDeps;
  readonly commandSeries: CommandSeries;
  readonly reads: ReadBatch;
  readonly readBuffer: Uint8Array;
  readonly scripts: ThreadScripts;
  readonly kind: RespHost['kind'];
  readonly #tracking: ThreadTracking;
  #lastId: number;

  constructor(thread: ProtocolHost, mailbox: Mailbox, kind: RespHost['kind']) {
    super(thread, Math.ceil(thread.limits.frameTimeoutMs / CHECKS_PER_TIMEOUT));
    this.kind = kind;
    this.thread = thread;
    this.mailbox = mailbox;
    this.#tracking = ThreadTracking.of(this);
    this.attemptDeps = attemptDepsOf(thread.pipeline.engineOptions);
    this.#lastId = thread.lane.index + FIRST_IDS[kind];
    this.commandSeries = new CommandSeries(thread.recorder, PORT_COMMANDS);
    this.reads = ReadBatch.of(this.attemptDeps.engine, thread);
    this.readBuffer = this.reads.memory.subarray(READ_AT, BATCH_AT);
    this.scripts = this.attemptDeps.scripts;
    const { connectionBytes = Number.POSITIVE_INFINITY } = thread.limits.budget ?? {};
    largeWriters.maxSpareBytes = Math.min(connectionBytes / 2, MAX_SPARE_REPLY_BYTES);
    // Otherwise the first commands that peers forward to a new master would wait for the import.
    thread.pipeline.calls.whenLoaded(ignore);
    if (kind === 'port') announceSwitches(thread);
  }

  get hasPeers(): boolean {
    return this.thread.view.hasPeers;
  }

  accept(clientConnection: ClientConnection): RespConnection {
    this.#lastId += ID_STEP;
    const connection = new RespConnection(this, clientConnection, this.#lastId);
    if (this.kind === 'clusterPort')
      connection.redirect = SlotRouting.of(connection).redirectFor(connection);
    this.add(connection, connection.socket);
    this.#tracking.redirects.add(connection);
    connection.socket.once('close', () => {
      // Otherwise a collection between two clients discards the optimized code of the whole port.
      if (connection.session.memoryBytes === 0) keepHiddenClasses(this, connection);
    });
    return connection;
  }

  override close(): void {
    super.close();
    this.#tracking.close();
  }
}

export const createProtocolServer: ProtocolServerFactory = (host, mailbox) =>
  new RespServer(host, mailbox, 'port');

/** Replies with MOVED where the other server forwards. */
export const createClusterServer: ProtocolServerFactory = (host, mailbox) =>
  new RespServer(host, mailbox, 'clusterPort');
