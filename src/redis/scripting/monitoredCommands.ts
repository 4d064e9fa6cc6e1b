/**
 * The commands that the scripts of one attempt have called. The monitor gets only those of the last
 * attempt, because the others have had no effect.
 */
import { MIB } from '../../base/sizes.js';
import { withoutCharge } from '../../base/workBudget.js';
import {
  MAX_SHOWN_ARGUMENTS,
  NO_ARGUMENTS,
  type RequestMonitor,
} from '../../pipeline/monitoring/requestMonitor.js';
import { decodeCommand } from '../../protocol/resp/command.js';
import { commandNameOf, keyspaceCommandOf } from '../engine/commandTable.js';
import { fitsArity, keysOf } from '../engine/redisCommand.js';
import { isKeyless } from './keylessCommands.js';

/** As in Redis. The node that runs a script does not know a client of another node. */
const FROM = { protocol: 'resp', label: 'lua' } as const;
const MAX_KEPT_BYTES = 4 * MIB;
const OVERHEAD_BYTES = 256;

export class MonitoredCommands {
  readonly #monitor: RequestMonitor;
  readonly #commands: Buffer[] = [];
  #bytes = 0;
  #skipped = 0;

  constructor(monitor: RequestMonitor) {
    this.#monitor = monitor;
  }

  add(command: Uint8Array): void {
    const bytes = this.#bytes + OVERHEAD_BYTES + command.length;
    if (bytes > MAX_KEPT_BYTES) this.#skipped++;
    else {
      this.#bytes = bytes;
      this.#commands.push(Buffer.from(command));
    }
  }

  offer(database: number): void {
    for (const bytes of this.#commands) {
      const words = withoutCharge(() => decodeCommand(bytes)) ?? [];
      const row = keyspaceCommandOf(words);
      const name = commandNameOf(words[0]);
      this.#monitor.offer(FROM, {
        command: row || isKeyless(name) ? name : 'unknown',
        database,
        keys: row && fitsArity(row, words.length) ? keysOf(row.keys, words) : [],
        args: words.slice(1, 1 + MAX_SHOWN_ARGUMENTS),
        argumentCount: words.length - 1,
        // A script can pass on what it has read from any key.
        hasOnlyOwnData: false,
      });
    }
    if (this.#skipped === 0) return;
    const count = { args: [Buffer.from(String(this.#skipped))], argumentCount: 1 };
    this.#monitor.offer(FROM, { ...NO_ARGUMENTS, ...count, command: 'skipped', database });
  }
}
