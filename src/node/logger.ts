/** The node's logger, built on pino. */
import { type DestinationStream, type Logger, multistream, pino } from 'pino';
import type { LogLevel } from '../config/config.js';

/** The fields that every line carries. */
export interface LogSource {
  readonly node: string;
  readonly cluster: string;
}

/**
 * Creates a logger that writes JSON lines to all `streams`. `source` is called for each line.
 * Callers must never log keys, values or tokens.
 */
export function createLogger(
  level: LogLevel,
  source: () => LogSource,
  streams: readonly DestinationStream[],
): Logger {
  const formatters = { level: (label: string) => ({ level: label }) };
  const destination = multistream(streams.map((stream) => ({ stream, level: 'trace' })));
  // A copy, because pino merges the fields of the line into it.
  return pino({ level, base: null, formatters, mixin: () => ({ ...source() }) }, destination);
}
