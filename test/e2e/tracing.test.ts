/** The tracing channels of the client, and their spans in the OpenTelemetry SDK. */
import { tracingChannel } from 'node:diagnostics_channel';
import { inspect } from 'node:util';
import { type Meter, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-node';
import promClient from 'prom-client';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { type InstrumentOptions, instrument } from '../../src/adapters/openTelemetry.js';
import {
  type Client,
  connect,
  exportToOpenTelemetry,
  exportToPrometheus,
} from '../../src/client/index.js';
import { startServer, type TestServer } from './support/server.js';

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const tracer = trace.getTracer('test');
let server: TestServer;
let client: Client;

beforeAll(async () => {
  server = await startServer({ flags: ['--strong-memory', '1mb', '--name', 'n1'] });
  client = connect(server.url, { timeoutMs: 60_000, database: 3 });
  await client.ping();
});

afterEach(() => exporter.reset());

afterAll(async () => {
  await client?.close();
  await server?.stop('SIGKILL');
});

const start = (options?: InstrumentOptions): void => onTestFinished(instrument(options));
const spans = () => exporter.getFinishedSpans();
const named = (name: string) => spans().filter((span) => span.name === name);
const inSpan = <T>(name: string, task: () => Promise<T>): Promise<T> =>
  tracer.startActiveSpan(name, (span) => task().finally(() => span.end()));

function childrenOf(name: string): string[] {
  const id = named(name)[0]?.spanContext().spanId ?? 'none';
  return spans().flatMap((span) => (span.parentSpanContext?.spanId === id ? span.name : []));
}

it('describes a call by the conventions for database clients', async () => {
  start();
  expect(await client.set('key', 'value')).toBe(true);
  expect(spans()).toMatchObject([{ name: 'SET', kind: SpanKind.CLIENT }]);
  expect(spans()[0]?.attributes).toEqual({
    'db.system.name': 'orlop',
    'db.operation.name': 'SET',
    'db.namespace': '3',
    'server.address': '127.0.0.1',
    'server.port': server.port,
    'orlop.node': 'n1',
  });
});

it('names batches, Redis commands, strong keys, messages and locks', async () => {
  start({ includeKeys: true });
  await client.getMany(['a', 'b']);
  await client.withSerializer('json').del(Buffer.from('bytes'));
  await client.call('hset', 'hash', 'field', 'value');
  await client.publish('channel', 'value');
  await (await client.lock('job', { ttl: '1h' })).release();
  await client.strong.get('key');
  const rows = spans().map((it) => [
    it.name,
    it.attributes['db.namespace'],
    it.attributes['orlop.key'],
  ]);
  expect(rows).toEqual([
    ['BATCH GET', '3', undefined],
    ['DELETE', '3', 'bytes'],
    ['HSET', '3', 'hash'],
    ['PUBLISH', undefined, 'channel'],
    ['lock', 'strong', 'job'],
    ['unlock', 'strong', 'job'],
    ['GET', 'strong', 'key'],
  ]);
  expect(spans()[0]?.attributes['db.operation.batch.size']).toBe(2);
  expect(spans().map((it) => it.attributes['orlop.node'])).toEqual(rows.map(() => 'n1'));
});

it('records the type of an error, but nothing that could quote a value', async () => {
  await client.set('text', 'secret');
  start({ includeKeys: true });
  await expect(client.incr('text')).rejects.toMatchObject({ code: 'NOT_A_NUMBER' });
  await expect(client.call('SET key secret')).rejects.toThrow();
  const error = new RangeError('secret');
  await expect(client.getOrSet('failing', () => Promise.reject(error))).rejects.toBe(error);
  const failed = spans().filter(({ status }) => status.code === SpanStatusCode.ERROR);
  expect(failed.map(({ name, attributes }) => `${name} ${attributes['error.type']}`)).toEqual([
    'INCR NOT_A_NUMBER',
    'CALL COMMAND_FAILED',
    'load RangeError',
    'getOrSet RangeError',
  ]);
  await Promise.allSettled(['AUTH', 'ECHO', 'PING'].map((name) => client.call(name, 'secret')));
  const exported = spans().map((it) => [it.name, it.attributes, it.status, it.events]);
  expect(JSON.stringify(exported)).not.toMatch(/secret/i);
});

it('keeps the further reads of tagged entries in the trace of their caller', async () => {
  // A client with a near cache judges the tags itself.
  const near = connect(server.url, { timeoutMs: 60_000, database: 3, nearCache: {} });
  onTestFinished(() => near.close());
  await client.set('tagged', 1, { tags: ['tag'] });
  await client.set('other', 1, { tags: ['other'] });
  await client.set('warm', 1);
  await expect.poll(() => near.get('warm').then(() => near.nearCache?.hits)).toBe(1);
  start();
  await Promise.all([
    inSpan('plain', () => client.get('tagged')),
    inSpan('one', () => near.get('tagged')),
    inSpan('many', () => near.getMany(['other', 'none'])),
  ]);
  expect(childrenOf('plain')).toEqual(['GET']);
  expect(childrenOf('one')).toEqual(['GET', 'GET', 'GET']);
  expect(childrenOf('many')).toEqual(['GET', 'GET', 'GET', 'GET']);
});

it('shows what getOrSet found, and nests the spans of its loader', async () => {
  start();
  const load = () => inSpan('query', async () => 'new');
  const read = () => client.getOrSet('page', load, { ttl: '1h', staleWhileRevalidate: '1h' });
  await Promise.all([read(), read()]);
  expect(childrenOf('getOrSet')).toEqual(expect.arrayContaining(['GET', 'LEASE', 'load']));
  expect(childrenOf('load')).toEqual(['query']);
  await read();
  await client.touch('page', '30m');
  expect(await read()).toBe('new');
  const results = named('getOrSet').map(({ attributes }) => attributes['orlop.cache.result']);
  expect(results).toEqual(['miss', 'miss', 'hit', 'stale']);
  // The second one ends the refresh in the background.
  await expect.poll(() => named('FILL').length).toBe(2);
  expect(named('load')).toMatchObject([{ kind: SpanKind.INTERNAL }, { kind: SpanKind.INTERNAL }]);
});

it('has no span for a hit of the near cache', async () => {
  const near = connect(server.url, { timeoutMs: 60_000, nearCache: {} });
  onTestFinished(() => near.close());
  await near.set('near', 1);
  start();
  await expect.poll(() => near.getWithMeta('near').then(() => near.nearCache?.hits)).toBe(1);
  expect(spans().length).toBe(near.nearCache?.misses);
});

it('can require a parent span, and be stopped', async () => {
  const stop = instrument({ requireParentSpan: true });
  await client.get('key');
  await inSpan('before', () => client.ping());
  stop();
  await inSpan('after', () => client.ping());
  expect(spans().map(({ name }) => name)).toEqual(['PING', 'before', 'after']);
});

it('publishes no value, also to a subscriber of only the last event', async () => {
  const messages: unknown[] = [];
  const record = (message: unknown): void => void messages.push(message);
  const { asyncEnd } = tracingChannel('orlop:call');
  asyncEnd.subscribe(record);
  await client.set('key', 'secret');
  expect(await client.get('key')).toBe('secret');
  asyncEnd.unsubscribe(record);
  expect(messages).toMatchObject([{ operation: 'SET', key: 'key' }, { operation: 'GET' }]);
  expect(inspect(messages, { depth: null })).not.toContain('secret');
});

it('counts for each namespace, and exports the counts', async () => {
  await using own = connect(server.url, { timeoutMs: 60_000 });
  const registry = new promClient.Registry();
  exportToPrometheus(own, promClient, registry);
  const observed: string[] = [];
  const callbacks: (() => unknown)[] = [];
  const meter: Pick<Meter, 'createObservableCounter' | 'createHistogram'> = {
    createHistogram: (name) => ({
      record: (_, labels) => void observed.push(`${name} ${Object.values(labels ?? {})}`),
    }),
    createObservableCounter: (name) => ({
      addCallback: (callback) => {
        const observe = (value: number, labels = {}): void =>
          void observed.push(`${name} ${Object.values(labels)} ${value}`);
        callbacks.push(() => callback({ observe }));
      },
      removeCallback: () => {},
    }),
  };
  exportToOpenTelemetry(own, meter);
  const books = own.namespace('book');
  await books.getOrSet(1, () => 'text');
  await books.getOrSet(2, () => Promise.reject(new Error('down'))).catch(() => {});
  await own.namespace('book').getMany([1, 2]);
  await books.incr(1).catch(() => {});
  await own.get('book:1');
  expect(books.stats).toMatchObject({ hits: 1, misses: 3, loads: 2, loadErrors: 1, errors: 1 });
  // A second collection must not add the counts again.
  await registry.metrics();
  expect((await registry.metrics()).split('\n')).toEqual(
    expect.arrayContaining([
      'orlop_client_reads_total{cache_namespace="",result="hit"} 1',
      'orlop_client_reads_total{cache_namespace="book",result="miss"} 3',
      'orlop_client_loads_total{cache_namespace="book",result="error"} 1',
      'orlop_client_errors_total{cache_namespace="book"} 1',
      'orlop_client_request_duration_seconds_count{command="incr"} 1',
      'orlop_client_request_duration_seconds_count{command="batch_get"} 1',
    ]),
  );
  for (const callback of callbacks) callback();
  expect(observed).toEqual(expect.arrayContaining(['orlop.client.reads book,miss 3']));
  expect(observed).toContain('orlop.client.request.duration get');
  const near = own.namespace('book', { nearCache: true });
  await expect.poll(() => near.get(1).then(() => near.nearCache?.hits)).toBe(1);
  expect(await registry.metrics()).toContain('near_cache_reads_total{result="hit"} 1\n');
});
