/**
 * Sends a request over any protocol to a random node, as clients behind a load balancer do. Every
 * failure becomes an `OrlopError`, whose `outcome` says whether a write may have been applied.
 */
import { codeOf, messageOf } from '../../../src/base/errors.js';
import { withResolvers } from '../../../src/base/promises.js';
import type { Random } from '../../../src/base/random.js';
import { type Client, errorOfStatus, OrlopError } from '../../../src/client/index.js';
import { FIRST_ERROR, STATUS, type StatusName } from '../../../src/protocol/status.js';
import type { Call, Consistency, Outcome, Target } from '../../e2e/conformance/adapter.js';
import { ADAPTERS } from '../../e2e/conformance/adapters.js';
import { connectResp, respAdapter, statusOf } from '../../e2e/conformance/respAdapter.js';
import { GrpcClient, orlopStatusOf, type Response } from '../../e2e/support/grpcClient.js';
import {
  encodeCommand,
  parseFrame,
  plainValue,
  type RespFrame,
  type RespValue,
} from '../../support/respClient.js';
import { addressOf } from '../cluster/network.js';
import { nameOf } from '../cluster/nodes.js';
import { apiKeyOf, PORTS, type SoakCluster, type User } from './cluster.js';
import { pick } from './workloads/workload.js';

export const TIMEOUT_MS = 3000;
/** A request outlives its caller's wait, or an overloaded machine would only open connections. */
const ABORT_MS = 20_000;
/** A node that is slow or failing gets fewer requests, or all callers would wait for it. */
const SLOW_MS = 700;
const AVOID_MS = 3000;
const AVOID_SHARE = 0.85;

const ALL_ADAPTERS = [...ADAPTERS, respAdapter];
/** The client library, which picks its nodes by itself. */
export const LIBRARY = 'the client library';
/** The protocols that have consistency levels and versions. */
export const VERSIONED = [LIBRARY, ...ADAPTERS.map(({ name }) => name)];
export const PROTOCOLS = [...VERSIONED, respAdapter.name];
/** The protocols that run Redis commands. */
export const COMMAND_PROTOCOLS = [LIBRARY, 'REST', respAdapter.name];

export interface CallOptions {
  readonly level?: Consistency;
  readonly user?: User;
  readonly database?: number;
}

export type Command = readonly [name: string, ...rest: string[]];

interface Connection {
  close(): unknown;
}

/** A broken connection has an unknown outcome. Any other exception gets a code of its own. */
function toOrlopError(error: unknown): OrlopError {
  if (error instanceof OrlopError) return error;
  const message = messageOf(error);
  const isTransport =
    /^(E[A-Z]+|ABORT_ERR|ERR_STREAM_PREMATURE_CLOSE)$/.test(codeOf(error) ?? '') ||
    /^(the connection (was )?closed|\d+ (UNAVAILABLE|CANCELLED):)|RST_STREAM/.test(message);
  return new OrlopError(isTransport ? 'DISCONNECTED' : 'EXCEPTION', message, {
    outcome: 'unknown',
  });
}

/** HTTP has codes of its own for a node that does not serve yet. */
function throwIfError(status: string): void {
  const code = /^(LOADING|STARTING)$/.test(status)
    ? STATUS.UNAVAILABLE
    : STATUS[status as StatusName];
  if (code === undefined) throw new Error(`unexpected status ${status}`);
  if (code >= FIRST_ERROR) throw errorOfStatus(code);
}

/** The last reply, which for a transaction is that of `EXEC`. */
function lastReply(frames: readonly RespFrame[]): RespValue {
  const last = frames.at(-1) as RespFrame;
  for (const frame of [...frames, ...(last.items ?? [])]) throwIfError(statusOf(frame));
  return plainValue(last);
}

async function callLibrary(client: Client, call: Call, level?: Consistency): Promise<Outcome> {
  const { kind, key, value, ttlMs: ttl } = call;
  if (kind === 'delete') return { status: (await client.del(key, { level })) ? 'OK' : 'NOT_FOUND' };
  if (kind === 'increment')
    return { status: 'OK', counter: await client.incr(key, call.delta ?? 1n, { level }) };
  if (value !== undefined) {
    const { version } = await client.setWithMeta(key, `${Buffer.from(value.data)}`, { level, ttl });
    return { status: 'OK', version };
  }
  const item = await client.getWithMeta<string>(key, { level });
  if (item === undefined) return { status: 'NOT_FOUND' };
  return {
    status: 'OK',
    version: item.version,
    value: { encoding: 'text', data: Buffer.from(item.value) },
  };
}

export class Protocols {
  readonly #cluster: SoakCluster;
  readonly #random: Random;
  readonly #libraries = new Map<string, Promise<Client>>();
  /** Connections that no request is using, by process, protocol and login. */
  readonly #idle = new Map<string, Connection[]>();
  readonly #slowAtMs = new Map<number, number>();

  constructor(cluster: SoakCluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /** A client of the library, which lasts for the whole run. */
  library({ user = 'app', database = 0 }: CallOptions = {}): Promise<Client> {
    const id = `${user} ${database}`;
    const options = { token: apiKeyOf(user), database, timeoutMs: TIMEOUT_MS };
    const client = this.#libraries.get(id) ?? this.#cluster.nodes.client(options);
    this.#libraries.set(id, client);
    return client;
  }

  async call(protocol: string, call: Call, options: CallOptions = {}): Promise<Outcome> {
    const adapter = ALL_ADAPTERS.find(({ name }) => name === protocol);
    if (adapter === undefined) return callLibrary(await this.library(options), call, options.level);
    const { level, user = 'app', database = 0 } = options;
    const open = (n: number) => adapter.connect(this.#target(n, PORTS[adapter.port], options));
    return this.#onConnection(`${protocol} ${user} ${database}`, open, async (client) => {
      const outcome = await client.call(call, level);
      throwIfError(outcome.status);
      return outcome;
    });
  }

  /** Runs Redis commands in a pipeline, and returns the last reply. The library takes only one. */
  async commands(protocol: string, commands: readonly Command[]): Promise<unknown> {
    if (protocol === LIBRARY) return (await this.library()).call(...(commands[0] as Command));
    if (protocol === respAdapter.name) {
      const open = (n: number) => connectResp(this.#target(n, PORTS.resp));
      return this.#onConnection(`${protocol} commands`, open, async (it) =>
        lastReply(await it.pipeline(commands)),
      );
    }
    const body = Buffer.concat(commands.map(encodeCommand)).toString();
    const replies = await this.post('/v1/commands', 'application/vnd.orlop.resp', body);
    return lastReply(parseFrame(`*${commands.length}\r\n${replies}`)?.items ?? []);
  }

  /** Returns the body of the response. */
  post(path: string, type: string, body: string): Promise<string> {
    const headers = { authorization: `Bearer ${apiKeyOf('app')}`, 'content-type': type };
    return this.#onNode(async (n, signal) => {
      const response = await this.#cluster.nodes.request(n, path, {
        method: 'POST',
        headers,
        body,
        signal,
      });
      const text = await response.text();
      throwIfError(response.ok ? 'OK' : JSON.parse(text).code);
      return text;
    });
  }

  grpc(method: string, request: object): Promise<Response> {
    const login = `Bearer ${apiKeyOf('app')}`;
    const open = async (n: number) =>
      new GrpcClient(`${addressOf(n)}:${PORTS.grpc}`, login, this.#cluster.tls);
    return this.#onConnection('grpc', open, (client) =>
      client.call(method, request).catch((error) => {
        throwIfError(orlopStatusOf(error) ?? 'OK');
        throw error;
      }),
    );
  }

  /** Closes the idle connections, apart from one of each kind to each of these processes. */
  closeConnections(keptPids: readonly number[] = []): void {
    for (const [id, idle] of this.#idle) {
      const kept = keptPids.includes(Number.parseInt(id, 10)) ? idle.splice(-1) : [];
      for (const connection of idle) connection.close();
      if (kept.length === 0) this.#idle.delete(id);
      else this.#idle.set(id, kept);
    }
  }

  #target(n: number, port: number, { user = 'app', database = 0 }: CallOptions = {}): Target {
    const [tls, credentials] = [this.#cluster.tls, { token: apiKeyOf(user) }];
    return { host: addressOf(n), port, tls, credentials, database, keepAlive: true };
  }

  #onConnection<C extends Connection, T>(
    kind: string,
    open: (n: number) => Promise<C>,
    work: (connection: C) => Promise<T>,
  ): Promise<T> {
    return this.#onNode(async (n, signal) => {
      const id = `${this.#cluster.nodes.at(n).pid} ${kind}`;
      const connection = (this.#idle.get(id)?.pop() as C | undefined) ?? (await open(n));
      const close = (): unknown => connection.close();
      try {
        signal.throwIfAborted();
        signal.addEventListener('abort', close);
        const result = await work(connection);
        signal.throwIfAborted();
        this.#idle.set(id, [...(this.#idle.get(id) ?? []), connection]);
        return result;
      } catch (error) {
        close();
        throw error;
      }
    }, kind.startsWith(respAdapter.name));
  }

  async #onNode<T>(
    work: (n: number, signal: AbortSignal) => Promise<T>,
    isRedisPort = false,
  ): Promise<T> {
    const n = this.#pickNode();
    const sentMs = performance.now();
    const avoid = (): unknown => this.#slowAtMs.set(n, performance.now());
    const [controller, timeout] = [new AbortController(), withResolvers<never>()];
    const giveUp = (): void =>
      timeout.reject(new OrlopError('TIMEOUT', 'no response', { outcome: 'unknown' }));
    const timers = [
      setTimeout(avoid, SLOW_MS),
      setTimeout(giveUp, TIMEOUT_MS),
      setTimeout(() => controller.abort(), ABORT_MS).unref(),
    ];
    const request = work(n, controller.signal).finally(() => timers.forEach(clearTimeout));
    // A node refuses only when it has waited for a master, and by then the caller has given up.
    request.catch((thrown) => {
      const { code, message } = toOrlopError(thrown);
      // On the Redis port, both are CLUSTERDOWN.
      if (code === 'NO_MASTER' || (isRedisPort && code === 'UNAVAILABLE'))
        this.#cluster.nodes.noMaster.judge(n, sentMs, message);
    });
    try {
      return await Promise.race([timeout.promise, request]);
    } catch (thrown) {
      const { code, message, outcome } = toOrlopError(thrown);
      if (code !== 'FORBIDDEN' && code !== 'NO_SPACE') avoid();
      throw new OrlopError(code, `node ${nameOf(n)}: ${message}`, { outcome });
    }
  }

  #pickNode(): number {
    const { running } = this.#cluster.nodes;
    const sinceMs = performance.now() - AVOID_MS;
    const working = running.filter((n) => (this.#slowAtMs.get(n) ?? sinceMs) <= sinceMs);
    const avoids = working.length > 0 && this.#random.fraction() < AVOID_SHARE;
    return pick(this.#random, avoids ? working : running);
  }
}
