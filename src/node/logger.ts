import { type DestinationStream, type Logger, pino } from 'pino';
import type { LogFormat, LogLevel } from '../config/config.js';

/** How a node logs. */
export interface LogOptions {
  readonly level: LogLevel;
  readonly format: LogFormat;
  /** Whether `stdout` is a terminal; decides what `auto` means. */
  readonly terminal: boolean;
}

const STDOUT = 1;

/**
 * A logger on standard output: JSON lines for programs, text for people. It writes at once and on
 * the calling thread, so that the last line before an end is not lost; little enough is logged for
 * that. Nobody gives it keys, values or tokens.
 */
export async function createLogger(options: LogOptions): Promise<Logger> {
  const text = options.format === 'text' || (options.format === 'auto' && options.terminal);
  const settings = { level: options.level, base: null, formatters: { level: labelOf } };
  if (!text) return pino(settings, forgivingOutput());
  // Loaded late: a node that logs for programs has no use for it.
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
  return pino(settings, stream);
}

/**
 * A pipe without a reader, or a full disk, is no reason to stop serving. A destination that has
 * failed keeps all lines from then on, so another one takes its place.
 */
function forgivingOutput(): DestinationStream {
  const open = (): DestinationStream =>
    pino.destination({ dest: STDOUT, sync: true }).on('error', () => {
      destination = open();
    });
  let destination = open();
  return { write: (line) => destination.write(line) };
}

const labelOf = (label: string): { level: string } => ({ level: label });
