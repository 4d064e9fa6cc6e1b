/** The latest log lines of a node, kept in memory for the console. */
import type { Diagnostics } from '../protocol/http/diagnostics.js';

type Lines = Diagnostics['logs']['lines'];

const MAX_LINES = 500;
const MAX_BYTES = 256 * 1024;

export class RecentLogs {
  /** JSON lines, the oldest first. */
  readonly #lines: string[] = [];
  #bytes = 0;

  /** Takes one JSON line from pino. */
  write(line: string): void {
    const bytes = Buffer.byteLength(line);
    // Audit events name users and their addresses, which the `monitor` permission does not reveal.
    if (bytes > MAX_BYTES || JSON.parse(line).audit === true) return;
    this.#lines.push(line);
    this.#bytes += bytes;
    while (this.#lines.length > MAX_LINES || this.#bytes > MAX_BYTES) {
      this.#bytes -= Buffer.byteLength(this.#lines.shift() ?? '');
    }
  }

  /** At most 500 lines and 256 KiB, the newest first, without audit events. */
  lines(): Lines {
    return this.#lines.map(parseLine).reverse();
  }
}

function parseLine(line: string): Lines[number] {
  const { time, level, msg, ...fields } = JSON.parse(line);
  return { time_ms: time, level, message: msg ?? '', fields };
}
