/**
 * Log lines to standard output. Node writes to a pipe or a socket without blocking, but blocks on
 * a file, a terminal, and any pipe on Windows. Those are written from the thread pool instead.
 */
import { write } from 'node:fs';
import { Socket } from 'node:net';
import { promisify } from 'node:util';
import { ignore } from '../../base/ignore.js';
import type { Sink } from './logOutput.js';

type Format = (line: string) => string;

const STDOUT = 1;
const writeAsync = promisify(write);

/** Writes text if `asText` is set, and otherwise JSON. */
export async function openStdoutSink(asText: boolean, isTerminal: boolean): Promise<Sink> {
  const format = asText ? await textFormat(isTerminal) : (line: string) => line;
  const isPipe = process.stdout instanceof Socket && !process.stdout.isTTY;
  return isPipe && process.platform !== 'win32' ? pipeSink(format) : descriptorSink(format);
}

async function textFormat(isTerminal: boolean): Promise<Format> {
  // Imported lazily because JSON logging does not need it.
  const { prettyFactory } = await import('pino-pretty');
  // See https://no-color.org.
  const colorize = isTerminal && !process.env.NO_COLOR;
  return prettyFactory({ colorize, singleLine: true, translateTime: 'HH:MM:ss.l' });
}

function pipeSink(format: Format): Sink {
  const { stdout } = process;
  // An error also reaches the callback of the write. Without a listener it would end the process.
  stdout.off('error', ignore).on('error', ignore);
  return {
    write: (lines) => {
      const written = new Promise<void>((resolve, reject) => {
        stdout.write(lines.map(format).join(''), (error) => (error ? reject(error) : resolve()));
      });
      if (stdout.writableLength > 0 || !stdout.writable) return written;
      written.catch(ignore);
      return undefined;
    },
  };
}

function descriptorSink(format: Format): Sink {
  // Kept across a failure, so that the retry continues a partial write.
  let offset = 0;
  return {
    write: async (lines) => {
      const bytes = Buffer.from(lines.map(format).join(''));
      while (offset < bytes.length) {
        offset += (await writeAsync(STDOUT, bytes, offset, bytes.length - offset)).bytesWritten;
      }
      offset = 0;
    },
  };
}
