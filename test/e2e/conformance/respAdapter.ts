/**
 * The commands that Redis shares with the other protocols. RESP has no consistency levels, versions
 * or encodings, so every value reads as text. A batch is a pipeline.
 */
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { STATUSES, type StatusName } from '../../../src/protocol/status.js';
import { statusErrorText } from '../../../src/redis/port/errorReplies.js';
import { RespClient, type RespCommand, type RespFrame } from '../../support/respClient.js';
import type { Call, Outcome, ProtocolAdapter, ProtocolClient, Target } from './adapter.js';

/** Throws for an error reply that stands for no status. */
export function statusOf({ type, text }: RespFrame): StatusName {
  if (type !== '-') return 'OK';
  if (/^(NOAUTH|WRONGPASS)/.test(`${text}`)) return 'UNAUTHENTICATED';
  if (text?.startsWith('NOPERM')) return 'FORBIDDEN';
  if (text?.startsWith('OOM')) return 'NO_SPACE';
  if (text?.includes('exceeds the size limit')) return 'TOO_LARGE';
  const status = STATUSES.find(({ code }) => statusErrorText(code) === text);
  if (status === undefined) throw new Error(`unexpected reply: ${text}`);
  return status.name;
}

function setOptions({ ttlMs, keepTtl, ifAbsent, ifPresent }: Call): RespCommand {
  return [
    ...(ttlMs === undefined ? [] : ['PX', ttlMs]),
    ...(keepTtl ? ['KEEPTTL'] : []),
    ...(ifAbsent ? ['NX'] : []),
    ...(ifPresent ? ['XX'] : []),
  ];
}

export function commandOf(call: Call): RespCommand {
  const { kind, key, value, ttlMs, delta = 1n } = call;
  if (kind === 'get') return ['GET', key];
  if (kind === 'set') return ['SET', key, value?.data ?? '', ...setOptions(call)];
  if (kind === 'delete') return ['DEL', key];
  if (kind === 'increment') return ['INCRBY', key, delta];
  return ttlMs === undefined ? ['PERSIST', key] : ['PEXPIRE', key, ttlMs];
}

function outcomeOf({ kind, ifAbsent }: Call, frame: RespFrame): Outcome {
  const { text } = frame;
  const status = statusOf(frame);
  if (status !== 'OK') return { status };
  if (text === null) return { status: ifAbsent ? 'EXISTS' : 'NOT_FOUND' };
  if (kind === 'increment') return { status, counter: BigInt(text) };
  if (kind !== 'get') return { status: text === '0' ? 'NOT_FOUND' : 'OK' };
  return { status, value: { encoding: 'text', data: Buffer.from(text, 'latin1') } };
}

class RedisClient implements ProtocolClient {
  readonly #client: RespClient;

  constructor(client: RespClient) {
    this.#client = client;
  }

  async #send(...command: RespCommand): Promise<RespFrame> {
    return (await this.#client.pipeline([command]))[0] as RespFrame;
  }

  async call(call: Call): Promise<Outcome> {
    const outcome = outcomeOf(call, await this.#send(...commandOf(call)));
    if (outcome.value === undefined) return outcome;
    const ttlMs = Number((await this.#send('PTTL', call.key)).text);
    return ttlMs < 0 ? outcome : { ...outcome, ttlMs };
  }

  async batch(calls: readonly Call[]): Promise<Outcome[]> {
    const frames = await this.#client.pipeline(calls.map(commandOf));
    return calls.map((call, n) => outcomeOf(call, frames[n] as RespFrame));
  }

  async scan(prefix: string, pageSize: number): Promise<{ status: StatusName; keys: string[] }> {
    const keys: string[] = [];
    let cursor = '0';
    do {
      const page = await this.#send('SCAN', cursor, 'MATCH', `${prefix}*`, 'COUNT', pageSize);
      const [next, found] = page.items ?? [];
      if (next === undefined) return { status: statusOf(page), keys };
      keys.push(...(found?.items ?? []).map(({ text }) => `${text}`));
      cursor = `${next.text}`;
    } while (cursor !== '0');
    return { status: 'OK', keys };
  }

  async clear(): Promise<StatusName> {
    return statusOf(await this.#send('FLUSHALL'));
  }

  async close(): Promise<void> {
    this.#client.socket.destroy();
  }
}

export async function connectResp(target: Target): Promise<RespClient> {
  const { host, port, tls, credentials, database = 0 } = target;
  const socket = tls ? connectTls({ host, port, ...tls }) : connectTcp({ host, port });
  await once(socket, tls ? 'secureConnect' : 'connect');
  const client = new RespClient(socket);
  if (credentials !== undefined) {
    const login =
      'token' in credentials ? [credentials.token] : [credentials.user, credentials.password];
    await client.call('AUTH', ...login);
  }
  const selected = database === 0 ? 'OK' : await client.call('SELECT', database);
  if (selected instanceof Error) throw selected;
  return client;
}

export const respAdapter: ProtocolAdapter = {
  name: 'RESP',
  port: 'resp',
  connect: async (target) => new RedisClient(await connectResp(target)),
};
