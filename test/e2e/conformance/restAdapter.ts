/** The conformance suite's client of the REST API. */
import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { buffer } from 'node:stream/consumers';
import type { StatusName } from '../../../src/protocol/status.js';
import type { TypedValue, ValueEncoding } from '../../../src/protocol/typedValue.js';
import type {
  Call,
  Consistency,
  Outcome,
  ProtocolAdapter,
  ProtocolClient,
  Target,
} from './adapter.js';

/** Each followed by the type name, if the encoding has one. */
const CONTENT_TYPES: Readonly<Record<ValueEncoding, string>> = {
  bytes: 'application/octet-stream',
  text: 'text/plain; charset=utf-8',
  msgpack: 'application/vnd.msgpack',
  json: 'application/json',
  protobuf: 'application/protobuf; messageType=',
  custom: 'application/vnd.orlop.custom; name=',
};
const METHODS = { get: 'GET', set: 'PUT', delete: 'DELETE', touch: 'PATCH' };

interface Response {
  readonly status: StatusName;
  readonly headers: IncomingMessage['headers'];
  readonly body: Buffer;
}

interface BatchResult {
  readonly code: StatusName;
  readonly version?: string;
  readonly ttl_ms?: number;
  readonly value?: { encoding: ValueEncoding; data?: unknown; base64?: string; type_name?: string };
}

function typedValue(encoding: ValueEncoding, data: Buffer, typeName?: string): TypedValue {
  return { encoding, data: new Uint8Array(data), ...(typeName && { typeName }) };
}

function valueOfResponse({ headers, body }: Response): TypedValue {
  const type = headers['content-type'] ?? '';
  const found = Object.entries(CONTENT_TYPES).find(([, start]) => type.startsWith(start));
  if (found === undefined) throw new Error(`unexpected content type ${type}`);
  return typedValue(found[0] as ValueEncoding, body, type.slice(found[1].length));
}

function outcomeOf({ code, version, ttl_ms, value }: BatchResult): Outcome {
  const outcome = { status: code, version: version ? BigInt(version) : undefined, ttlMs: ttl_ms };
  if (value === undefined) return outcome;
  const { encoding, data, base64, type_name } = value;
  const text = encoding === 'text' ? String(data) : JSON.stringify(data);
  const bytes = base64 === undefined ? Buffer.from(text) : Buffer.from(base64, 'base64');
  return { ...outcome, value: typedValue(encoding, bytes, type_name) };
}

function itemOf({ key, value, ttlMs, keepTtl, ifAbsent, ifPresent, ifVersion }: Call): object {
  return {
    key,
    value: value && {
      encoding: value.encoding,
      base64: Buffer.from(value.data).toString('base64'),
      type_name: value.typeName,
    },
    ttl_ms: ttlMs,
    keep_ttl: keepTtl,
    if_absent: ifAbsent,
    if_present: ifPresent,
    if_version: ifVersion?.toString(),
  };
}

function headersOf({ value, ifAbsent, ifPresent, ifVersion }: Call): Record<string, string> {
  return {
    // Otherwise MessagePack is converted to JSON.
    accept: 'application/vnd.msgpack, */*;q=0.5',
    ...(value && { 'content-type': CONTENT_TYPES[value.encoding] + (value.typeName ?? '') }),
    ...(ifAbsent && { 'if-none-match': '*' }),
    ...(ifPresent && { 'if-match': '*' }),
    ...(ifVersion !== undefined && { 'if-match': `"${ifVersion}"` }),
  };
}

function queryOf({ kind, ttlMs, keepTtl }: Call): string {
  const query = new URLSearchParams();
  if (keepTtl) query.append('ttl', 'keep');
  if (ttlMs !== undefined || kind === 'touch') query.append('ttl', `${ttlMs ?? 'never'}`);
  return query.size === 0 ? '' : `?${query}`;
}

const levelHeader = (level?: Consistency) => level && { 'orlop-level': level };

class RestClient implements ProtocolClient {
  readonly #target: Target;
  readonly #agent: HttpAgent;

  constructor(target: Target) {
    this.#target = target;
    // A node that closes an idle connection would race with its reuse.
    const { tls, keepAlive = false } = target;
    this.#agent = tls ? new HttpsAgent({ ...tls, keepAlive }) : new HttpAgent({ keepAlive });
  }

  async #send(method: string, url: string, given: object, sent?: Uint8Array): Promise<Response> {
    const { host, port, tls, credentials: login, database } = this.#target;
    const path = database ? `${url}${url.includes('?') ? '&' : '?'}database=${database}` : url;
    const bearer = login && 'token' in login && { authorization: `Bearer ${login.token}` };
    const basic = login && 'user' in login && { auth: `${login.user}:${login.password}` };
    const headers = { ...given, ...bearer };
    const options = { host, port, method, path, headers, agent: this.#agent, ...basic };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      (tls ? httpsRequest : httpRequest)(options, resolve).on('error', reject).end(sent);
    });
    const body = await buffer(response);
    const status = (response.statusCode ?? 0) < 300 ? 'OK' : JSON.parse(`${body}`).code;
    return { status, headers: response.headers, body };
  }

  #post(path: string, body: object, level?: Consistency): Promise<Response> {
    const headers = { 'content-type': 'application/json', ...levelHeader(level) };
    return this.#send('POST', path, headers, Buffer.from(JSON.stringify(body)));
  }

  async #increment(call: Call, level?: Consistency): Promise<Outcome> {
    const { key, delta, initial, ttlMs: ttl_ms, ifPresent: if_present } = call;
    const request = { delta: delta?.toString(), initial: initial?.toString(), ttl_ms, if_present };
    const path = `/v1/counters/${encodeURIComponent(key)}`;
    const { status, body } = await this.#post(path, request, level);
    return status === 'OK' ? { status, counter: BigInt(JSON.parse(`${body}`).value) } : { status };
  }

  async call(call: Call, level?: Consistency): Promise<Outcome> {
    const { kind, key, value } = call;
    if (kind === 'increment') return this.#increment(call, level);
    const path = `/v1/keys/${encodeURIComponent(key)}${queryOf(call)}`;
    const headers = { ...headersOf(call), ...levelHeader(level) };
    const response = await this.#send(METHODS[kind], path, headers, value?.data);
    const { etag, 'orlop-ttl-ms': ttl } = response.headers;
    return {
      status: response.status,
      value: kind === 'get' && response.status === 'OK' ? valueOfResponse(response) : undefined,
      version: etag === undefined ? undefined : BigInt(etag.slice(1, -1)),
      ttlMs: ttl === undefined ? undefined : Number(ttl),
    };
  }

  async batch(calls: readonly Call[], level?: Consistency): Promise<Outcome[]> {
    const path = `/v1/batch/${calls[0]?.kind ?? 'get'}`;
    const { status, body } = await this.#post(path, { items: calls.map(itemOf) }, level);
    if (status !== 'OK') return calls.map(() => ({ status }));
    return JSON.parse(`${body}`).results.map(outcomeOf);
  }

  async scan(prefix: string, pageSize: number): Promise<{ status: StatusName; keys: string[] }> {
    const keys: string[] = [];
    for (let cursor: string | null = ''; cursor !== null; ) {
      const query = new URLSearchParams({ prefix, limit: `${pageSize}`, cursor });
      const { status, body } = await this.#send('GET', `/v1/keys?${query}`, {});
      if (status !== 'OK') return { status, keys };
      const page: { keys: { key: string }[]; cursor: string | null } = JSON.parse(`${body}`);
      keys.push(...page.keys.map(({ key }) => key));
      cursor = page.cursor;
    }
    return { status: 'OK', keys };
  }

  async clear(): Promise<StatusName> {
    return (await this.#post('/v1/clear', { all: true }, 'one')).status;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
  }
}

export const restAdapter: ProtocolAdapter = {
  name: 'REST',
  port: 'main',
  connect: async (target) => new RestClient(target),
};
