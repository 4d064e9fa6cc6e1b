/** The node's logger, built on pino. */
import { type DestinationStream, type Logger, pino } from 'pino';
import type { LogFormat, LogLevel } from '../config/config.js';

export interface LogOptions {
  readonly level: LogLevel;
  readonly format: LogFormat;
  /** Whether stdout is a terminal, which selects text for the `auto` format. */
  readonly terminal: boolean;
}

const STDOUT = 1;

/**
 * Creates a logger that writes JSON lines or text to stdout. Writes are synchronous, so the last
 * line before an exit is not lost; the log volume is low enough for that. Callers must never log
 * keys, values or tokens.
 */
export async function createLogger(
  options: LogOptions,
  recent?: DestinationStream,
): Promise<Logger> {
  const withRecent = (stream: DestinationStream): DestinationStream => ({
    write: (line) => {
      recent?.write(line);
      stream.write(line);
    },
  });
  const text = options.format === 'text' || (options.format === 'auto' && options.terminal);
  const settings = { level: options.level, base: null, formatters: { level: formatLevel } };
  if (!text) return pino(settings, withRecent(resilientDestination()));
  // Imported lazily because JSON logging does not need it.
  const { build } = await import('pino-pretty');
  // See https://no-color.org.
  const colorize = options.terminal && !process.env.NO_COLOR;
  const stream = build({
    colorize,
    destination: STDOUT,
    sync: true,
    singleLine: true,
    translateTime: 'HH:MM:ss.l',
  });
  return pino(settings, withRecent(stream));
}

/**
 * A broken pipe or a full disk must not stop the node. A failed pino destination buffers all
 * further lines, so it is replaced with a new one.
 */
function resilientDestination(): DestinationStream {
  const open = (): DestinationStream =>
    pino.destination({ dest: STDOUT, sync: true }).on('error', () => {
      destination = open();
    });
  let destination = open();
  return { write: (line) => destination.write(line) };
}

const formatLevel = (label: string): { level: string } => ({ level: label });
