/**
 * `orlop/opentelemetry`: turns the tracing channels of all clients into spans, by the semantic
 * conventions for database clients. An error's message may quote a key or a value, so a span gets
 * only its code.
 */

import { tracingChannel } from 'node:diagnostics_channel';
import {
  type Attributes,
  context,
  type Span,
  SpanKind,
  SpanStatusCode,
  type TracerProvider,
  trace,
} from '@opentelemetry/api';
import { VERSION } from '../base/version.js';
import { TRACING_CHANNELS, type TraceMessage } from '../client/telemetry/tracing.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { isBytes } from '../protocol/bytes.js';
import { OrlopError, StatusError } from '../protocol/errors.js';
import { readText } from '../protocol/text.js';

export interface InstrumentOptions {
  /** Whether spans have the key, as `orlop.key`. Keys often identify people. Default: false. */
  readonly includeKeys?: boolean | undefined;
  /** Whether to leave out the operations that are part of no trace. Default: false. */
  readonly requireParentSpan?: boolean | undefined;
  /** Default: the global one. */
  readonly tracerProvider?: TracerProvider | undefined;
}

const OPTIONS = optionNames<InstrumentOptions>({
  includeKeys: true,
  requireParentSpan: true,
  tracerProvider: true,
});

/** By the conventions, a single operation is no batch. */
const isBatch = ({ batchSize = 1 }: TraceMessage): boolean => batchSize > 1;

function serverAttributes({ serverAddress, serverPort, node }: TraceMessage): Attributes {
  return { 'server.address': serverAddress, 'server.port': serverPort, 'orlop.node': node };
}

function databaseAttributes(message: TraceMessage, operation: string): Attributes {
  return {
    'db.system.name': 'orlop',
    'db.operation.name': operation,
    'db.operation.batch.size': isBatch(message) ? message.batchSize : undefined,
    'db.namespace': message.database?.toString(),
    ...serverAttributes(message),
  };
}

function recordError(span: Span, error: unknown): void {
  const name = error instanceof Error ? error.name : '_OTHER';
  span.setAttribute('error.type', error instanceof OrlopError ? error.code : name);
  if (error instanceof StatusError) span.setAttribute('db.response.status_code', error.code);
  span.setStatus({ code: SpanStatusCode.ERROR });
}

/** Makes the span the parent of what the operation starts, such as the queries of a loader. */
function runInSpan(span: Span, message: TraceMessage, isClient: boolean): void {
  const { run } = message;
  message.run = async () => {
    try {
      await context.with(trace.setSpan(context.active(), span), run);
    } catch (error) {
      recordError(span, error);
      throw error;
    } finally {
      if (message.found !== undefined) span.setAttribute('orlop.cache.result', message.found);
      if (isClient) span.setAttributes(serverAttributes(message));
      span.end();
    }
  };
}

/**
 * Creates spans for all clients of this thread, also those that exist already. Call it once; the
 * function that it returns stops it. Throws `InvalidArgumentError` for an unknown option.
 */
export function instrument(options: InstrumentOptions = {}): () => void {
  checkOptions(options, OPTIONS);
  const tracer = (options.tracerProvider ?? trace).getTracer('orlop', VERSION);
  const stops = TRACING_CHANNELS.map((channel) => {
    // A loader's time is the application's, and must not count as time in the database.
    const isClient = channel === 'call' || channel === 'lock';
    const kind = isClient ? SpanKind.CLIENT : SpanKind.INTERNAL;
    const onStart = (published: unknown): void => {
      if (options.requireParentSpan && trace.getActiveSpan() === undefined) return;
      const message = published as TraceMessage;
      const { operation, key } = message;
      const name = isBatch(message) ? `BATCH ${operation}` : operation;
      const attributes = isClient ? databaseAttributes(message, name) : {};
      if (options.includeKeys) attributes['orlop.key'] = isBytes(key) ? readText(key) : key;
      runInSpan(tracer.startSpan(name, { kind, attributes }), message, isClient);
    };
    const { start } = tracingChannel(`orlop:${channel}`);
    start.subscribe(onStart);
    return () => start.unsubscribe(onStart);
  });
  return () => {
    for (const stop of stops) stop();
  };
}
