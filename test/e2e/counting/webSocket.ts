/** Each row of `COMMANDS`, and a pipeline of the commands that have fast paths. */
import { clearTarget } from '../../../src/base/databases.js';
import { COMMANDS, type Command, usesDatabase } from '../../../src/protocol/commands.js';
import type { Request } from '../../../src/protocol/request.js';
import { statusName } from '../../../src/protocol/status.js';
import { transactionRequest } from '../../../src/protocol/transactionBuilder.js';
import * as wire from '../../../src/protocol/wire.js';
import { callRequest, outcomeOf } from '../../support/calls.js';
import { type DecodedResponse, hello, RawSocket } from '../support/rawSocket.js';
import {
  CLEARED_DATABASE,
  type Database,
  Keys,
  type Turn,
  type Workload,
} from './expectedCounts.js';

type Case = Partial<Request> & { readonly lookups?: readonly [hits: number, misses: number] };

const LEVELS = { one: wire.LEVEL_ONE, quorum: wire.LEVEL_QUORUM, all: wire.LEVEL_ALL };
const STRONG = { namespace: wire.NAMESPACE_STRONG };
const TTL = { flags: wire.FLAG_TTL, ttlMs: 60_000 };
/** Also a register without siblings. */
const NO_CONTEXT = Uint8Array.of(0, 0);

const onEach = (keys: Keys, request: Case = {}): Case[] =>
  keys.ofEachKind().map((key) => ({ key, ...request }));

const call = (command: string, hits = 0, misses = 0): Case => ({
  ...callRequest(0, [command]),
  lookups: [hits, misses],
});

export const CASES: Readonly<Record<string, (keys: Keys, token: string) => Case[]>> = {
  hello: (_, token) => [hello(0, token)],
  ping: () => [{}],
  identify: () => [{}],
  get: (keys) => [...onEach(keys), { key: keys.absent(), ...STRONG }, { key: '' }],
  set: (keys) => [
    { key: keys.value(), value: '2' },
    { key: keys.value(), value: '2', flags: wire.FLAG_IF_ABSENT },
    { key: keys.absent(), value: '2', ...STRONG },
  ],
  delete: (keys) => [{ key: keys.value() }, { key: keys.absent() }, { key: 'none', ...STRONG }],
  touch: (keys) => [...onEach(keys, TTL), { key: keys.absent(), ...STRONG }],
  incr: (keys) => [...onEach(keys), { key: keys.absent(), ...STRONG }],
  merge: (keys) => [{ key: keys.absent(), flags: wire.FLAG_VERSION, version: 1n }],
  purge: (keys) => [{ key: keys.absent(), flags: wire.FLAG_VERSION, version: 1n }],
  scan: () => [{ key: 'none' }, { key: 'none', ...STRONG }],
  clear: () => [{ encoding: clearTarget(CLEARED_DATABASE) }],
  call: (keys) => [
    call(`strlen ${keys.value()}`, 1),
    call(`strlen ${keys.absent()}`, 0, 1),
    call(`strlen ${keys.list}`, 1),
    call(`append ${keys.value()} 1`),
  ],
  put_sibling: (keys) => [{ key: keys.absent(), value: NO_CONTEXT }],
  join_siblings: (keys) => [{ key: keys.absent(), value: NO_CONTEXT }],
  lease: (keys) => onEach(keys, TTL),
  fill: (keys) => [{ key: keys.absent(), flags: wire.FLAG_VERSION, version: 1n, value: '1' }],
  read_call: (keys) =>
    [
      call(`llen ${keys.list}`, 1),
      call(`llen ${keys.absent()}`, 0, 1),
      call(`llen ${keys.value()}`, 1),
    ].map((request) => ({ ...request, opcode: wire.OP_READ_CALL })),
  slot_table: () => [{}],
  topology: () => [{}],
  watch_topology: () => [{}],
  session: () => [{}],
  publish: () => [{ key: 'news', value: '1' }],
  subscribe: () => [{ key: 'silence' }],
  unsubscribe: () => [{ key: 'silence' }],
  watch: () => [{ key: 'none' }],
  unwatch: () => [{ key: 'none' }],
  changes: () => [{}],
  sync_changes: () => [{}],
  sync_evictions: () => [{}],
  txn: (keys) => [
    transactionRequest({ onSuccess: [{ op: 'set', key: keys.absent(), value: '1' }] }),
  ],
  lock: (keys) => [{ key: keys.absent(), value: 'owner', ...TTL, ...STRONG }],
  unlock: (keys) => [{ key: keys.absent(), value: 'owner', ...STRONG }],
};

function databaseOf({ opcode }: Command, request: Case, turn: Turn): Database {
  if (opcode === wire.OP_CLEAR) return CLEARED_DATABASE;
  return usesDatabase(opcode) && !request.namespace ? turn.database : 'none';
}

function expectResponse(turn: Turn, command: Command, request: Case, response: DecodedResponse) {
  const { name, handler } = command;
  const counted = request.namespace && handler === 'core' ? `strong_${name}` : name;
  const status = statusName(response.status);
  const isErrorReply = handler === 'calls' && outcomeOf(response).startsWith('-');
  // A request without a key has no database either, and the node takes that for 0.
  const database = request.key === '' ? 0 : databaseOf(command, request, turn);
  turn.counts.addStatus(counted, database, isErrorReply ? 'WRONG_TYPE' : status);
  if (status === 'OK') turn.counts.addLookups(...(request.lookups ?? [0, 0]));
}

class Client {
  readonly #socket: RawSocket;
  readonly #turn: Turn;
  #lastId = 0;

  constructor(socket: RawSocket, turn: Turn) {
    this.#socket = socket;
    this.#turn = turn;
  }

  /** Sends one frame. Streams and messages have further responses, which are no requests. */
  async send(cases: readonly (readonly [Command, Case])[]): Promise<void> {
    const turn = this.#turn;
    const pending = new Map(cases.map((entry) => [++this.#lastId, entry]));
    const requests = [...pending].map(([id, [{ opcode }, request]]) => {
      const database = request.key === '' ? 0 : turn.database;
      return { opcode, level: LEVELS[turn.level], database, ...request, id };
    });
    this.#socket.send(...requests);
    while (pending.size > 0) {
      const [response] = (await this.#socket.take(1)) as [DecodedResponse];
      const entry = pending.get(response.id);
      pending.delete(response.id);
      if (entry !== undefined) expectResponse(turn, ...entry, response);
    }
  }
}

function pipelineOf(keys: Keys): [Command, Case][] {
  const row = (name: string) => COMMANDS.find((command) => command.name === name) as Command;
  return Array.from({ length: 4 }, (): [Command, Case][] => [
    [row('get'), { key: keys.value() }],
    [row('get'), { key: keys.absent() }],
    [row('set'), { key: keys.absent(), value: '1' }],
    [row('delete'), { key: keys.absent() }],
  ]).flat();
}

export const WEBSOCKET: Workload = {
  protocol: 'websocket',
  setup: Keys.setup,
  async send(turn) {
    const socket = await RawSocket.open(turn.server.url);
    const [client, keys] = [new Client(socket, turn), new Keys(turn.prefix)];
    for (const command of COMMANDS) {
      for (const request of CASES[command.name]?.(keys, turn.token) ?? [])
        await client.send([[command, request]]);
      if (command.name === 'get') await client.send(pipelineOf(keys));
    }
    await socket.close();
  },
};
