/** Speaks the binary protocol directly, without the server's translation of operations. */
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { connect } from '../../../src/client/index.js';
import { encodeLevel } from '../../../src/protocol/consistencyLevel.js';
import { passwordToken } from '../../../src/protocol/hello.js';
import type { Request } from '../../../src/protocol/request.js';
import { STATUS, type StatusName, statusName } from '../../../src/protocol/status.js';
import { toStoredValue, toTypedValue } from '../../../src/protocol/typedValue.js';
import * as wire from '../../../src/protocol/wire.js';
import { type DecodedResponse, decodeResponses, frameOf, hello } from '../support/rawSocket.js';
import type {
  Call,
  Consistency,
  Outcome,
  ProtocolAdapter,
  ProtocolClient,
  Target,
} from './adapter.js';

const OPCODES = {
  get: wire.OP_GET,
  set: wire.OP_SET,
  delete: wire.OP_DELETE,
  touch: wire.OP_TOUCH,
  increment: wire.OP_INCR,
};

const FLAGS = {
  ttlMs: wire.FLAG_TTL,
  keepTtl: wire.FLAG_KEEP_TTL,
  ifAbsent: wire.FLAG_IF_ABSENT,
  ifPresent: wire.FLAG_IF_PRESENT,
  ifVersion: wire.FLAG_VERSION,
  delta: wire.FLAG_DELTA,
  initial: wire.FLAG_INITIAL,
};

export function requestOf(call: Call, id: number, consistency?: Consistency): Request {
  const { kind, key, value, ttlMs = 0, ifVersion: version = 0n, delta = 0n, initial = 0n } = call;
  const flags = Object.entries(FLAGS)
    .filter(([name]) => name in call)
    .reduce((all, [, flag]) => all | flag, wire.FLAG_WITH_META);
  const level = encodeLevel(consistency);
  const fields = { ttlMs, version, delta, initial, ...(value && toStoredValue(value)) };
  return { id, opcode: OPCODES[kind], level, flags, key, ...fields };
}

export function outcomeOf({
  status,
  opcode,
  body,
  encoding,
  version,
  ttlMs,
}: DecodedResponse): Outcome {
  const outcome = { status: statusName(status) as StatusName, version, ttlMs };
  if (status !== STATUS.OK) return outcome;
  if (opcode === wire.OP_INCR) return { ...outcome, counter: BigInt(`${Buffer.from(body)}`) };
  if (opcode !== wire.OP_GET) return outcome;
  return { ...outcome, value: toTypedValue({ value: body, encoding }) };
}

function tokenOf({ credentials = { token: '' } }: Target): string {
  if ('token' in credentials) return credentials.token;
  return passwordToken(credentials.user, credentials.password);
}

const urlOf = ({ tls, host, port }: Target): string => `${tls ? 'wss' : 'ws'}://${host}:${port}`;

class WebSocketClient implements ProtocolClient {
  readonly #target: Target;
  readonly #socket: WebSocket;
  readonly #closed: Promise<unknown>;
  readonly #waiting = new Map<number, (response: DecodedResponse) => void>();
  #nextId = 1;
  #login: StatusName = 'OK';

  constructor(target: Target) {
    this.#target = target;
    this.#socket = new WebSocket(`${urlOf(target)}/v1`, wire.SUBPROTOCOL, { ...target.tls });
    this.#closed = new Promise((resolve) => this.#socket.on('close', resolve));
    this.#socket.on('message', (data: Buffer) => {
      for (const response of decodeResponses(data)) this.#waiting.get(response.id)?.(response);
    });
  }

  async open(): Promise<this> {
    await once(this.#socket, 'open');
    const [response] = await this.#send([hello(0, tokenOf(this.#target))]);
    this.#login = statusName(response?.status ?? STATUS.INTERNAL) as StatusName;
    return this;
  }

  async #send(requests: readonly Request[]): Promise<DecodedResponse[]> {
    const responses = requests.map(
      ({ id }) => new Promise<DecodedResponse>((resolve) => this.#waiting.set(id, resolve)),
    );
    this.#socket.send(frameOf(...requests));
    const result = await Promise.race([Promise.all(responses), this.#closed]);
    if (!Array.isArray(result)) throw new Error(`the connection closed with ${result}`);
    return result;
  }

  async call(call: Call, consistency?: Consistency): Promise<Outcome> {
    return (await this.batch([call], consistency))[0] as Outcome;
  }

  async batch(calls: readonly Call[], consistency?: Consistency): Promise<Outcome[]> {
    if (this.#login !== 'OK') return calls.map(() => ({ status: this.#login }));
    const { database = 0 } = this.#target;
    const requests = calls.map((call) => ({
      ...requestOf(call, this.#nextId++, consistency),
      database,
    }));
    return (await this.#send(requests)).map(outcomeOf);
  }

  /** A scan of this protocol covers one node, so the client library visits them all. */
  async scan(prefix: string, pageSize: number): Promise<{ status: StatusName; keys: string[] }> {
    if (this.#login !== 'OK') return { status: this.#login, keys: [] };
    const { tls } = this.#target;
    const options = { credentials: tokenOf(this.#target), timeoutMs: 60_000, ...(tls && { tls }) };
    const client = connect(urlOf(this.#target), options);
    const keys: string[] = [];
    try {
      for await (const key of client.scan({ prefix, pageSize })) keys.push(key);
      return { status: 'OK', keys };
    } catch (error) {
      const { code } = error as { code: string };
      if (code in STATUS) return { status: code as StatusName, keys };
      throw error;
    } finally {
      await client.close();
    }
  }

  async clear(): Promise<StatusName> {
    if (this.#login !== 'OK') return this.#login;
    const responses = await this.#send([{ id: this.#nextId++, opcode: wire.OP_CLEAR }]);
    return outcomeOf(responses[0] as DecodedResponse).status;
  }

  async close(): Promise<void> {
    this.#socket.terminate();
  }
}

export const webSocketAdapter: ProtocolAdapter = {
  name: 'WebSocket',
  port: 'main',
  connect: (target) => new WebSocketClient(target).open(),
};
