/** A Redis connection to a simulated node. */
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { seededRandom } from '../../src/base/random.js';
import { RequestRecorder } from '../../src/pipeline/requestStats/recorder.js';
import { RequestTable } from '../../src/pipeline/requestStats/requestTable.js';
import { attemptDepsOf } from '../../src/redis/calls/attempt.js';
import { PORT_COMMANDS } from '../../src/redis/port/portCommands.js';
import { ReadBatch } from '../../src/redis/port/readBatch.js';
import { CommandSeries } from '../../src/redis/port/recordedCommand.js';
import { RespConnection } from '../../src/redis/port/respConnection.js';
import { CLIENT } from '../../src/security/principal.js';
import { encodeCommand } from '../support/respClient.js';
import { type ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

export class RespSocket {
  /** Called at the moment at which a reply is sent. */
  onReply = (): void => {};
  /** All that the node has sent. */
  transcript = '';
  readonly connection: RespConnection;
  readonly #cluster: ScriptedCluster;
  readonly #socket: Duplex;
  #reply = '';

  constructor(cluster: ScriptedCluster, id: string) {
    this.#cluster = cluster;
    this.#socket = new Duplex({
      read: () => {},
      write: (chunk: Buffer, _, done) => {
        this.#reply += chunk.toString('latin1');
        this.transcript += chunk.toString('latin1');
        this.onReply();
        done();
      },
    });
    const { thread } = cluster.node(id);
    const attemptDeps = attemptDepsOf(thread.pipeline.engineOptions);
    const login = () => CLIENT;
    const connection = { socket: this.#socket as Socket, label: '', login, currentLogin: login };
    const recording = {
      table: new RequestTable(),
      clock: thread.clock,
      random: seededRandom(0),
      nextSlowLogId: () => 0,
    };
    const commandSeries = new CommandSeries(new RequestRecorder(recording), PORT_COMMANDS);
    const reads = ReadBatch.of(attemptDeps.engine, thread);
    const hasPeers = cluster.nodes.size > 1;
    const host = {
      thread,
      hasPeers,
      attemptDeps,
      commandSeries,
      reads,
      scripts: attemptDeps.scripts,
    };
    const mailbox = { lanes: 0, listen() {}, send() {} };
    this.connection = new RespConnection({ ...host, mailbox, kind: 'port' }, connection, 1);
  }

  /** Runs the cluster until the reply arrives, and returns it with spaces for line breaks. */
  async send(words: readonly string[]): Promise<string> {
    this.write(words);
    return this.read();
  }

  /** Writes the commands as one read of the node. */
  write(...commands: (readonly string[])[]): void {
    this.#reply = '';
    this.#socket.emit('data', Buffer.concat(commands.map((words) => encodeCommand(words))));
  }

  get hasReply(): boolean {
    return this.#reply !== '';
  }

  /** Like `send`, for the command that was written last. */
  async read(): Promise<string> {
    for (let ms = 0; this.#reply === ''; ms++) {
      if (ms > 10 * SECOND_MS) throw new Error('the command got no reply');
      await this.#cluster.world.runAsync(1);
    }
    return this.#reply.replaceAll('\r\n', ' ').trim();
  }
}
