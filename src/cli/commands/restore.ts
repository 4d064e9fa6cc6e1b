/** `orlop restore`: verifies a backup and sends its items to a node in batches. */
import { Option } from 'commander';
import { codeOf, InputError } from '../../base/errors.js';
import { sumOf } from '../../base/sum.js';
import { sleep, systemTimers } from '../../base/timers.js';
import type { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import { BusyError, OrlopError, TimeoutError } from '../../protocol/errors.js';
import {
  isPartialRestoreMessage,
  partialRestoreMessage,
} from '../../protocol/http/partialRestore.js';
import { describeRestore, type RestoreSummary } from '../../protocol/http/restoreOutcome.js';
import { isItem, restoreSelection } from '../../server/backup/restoreSelection.js';
import { startInMemoryBackup } from '../backup/inMemoryBackup.js';
import { type BackupFile, isFile, readBackup } from '../backup/readBackup.js';
import { addConnectionFlags, addDatabaseFlag, type ConnectionFlags } from '../connectionFlags.js';
import {
  append,
  type CliCommand,
  printResult,
  reportOmissions,
  type Shell,
  warn,
} from '../context.js';
import { countEvictions } from '../evictions.js';
import { printFailure } from '../failure.js';
import { fetchFromNode } from '../nodeHttp.js';
import { exitBySignal, onShutdownSignal, type Signal } from '../shutdown.js';
import { loadDataKeys } from './backup.js';

interface RestoreFlags extends ConnectionFlags {
  readonly merge?: boolean;
  readonly prefix?: readonly string[];
  readonly overwriteStrong?: boolean;
  readonly node?: boolean;
  readonly check?: boolean;
  readonly dataKeyFile?: string;
}

type Source = BackupFile & { readonly shell: Shell<RestoreFlags> };

const EXAMPLES = `
Examples:
  orlop restore cache.orlop
  orlop restore cache.orlop.gz --url cache-2:7700
  orlop restore 's3://backups/cache.orlop?endpoint=https://s3.example.com'
  orlop restore cache.orlop --merge           keeps items written after the backup
  orlop restore cache.orlop --database 3      only one database, and no strong keys
  orlop restore cache.orlop --prefix cart: --prefix wish:
  orlop restore cache.orlop --check           verifies the backup without contacting a node

Keys that are not in the backup are left unchanged, unless they were deleted from a durable database
while it was taken. A file is verified before anything is sent; piped input is verified as it
arrives. The exit code is 1 if items were rejected, for example by a quota, or if the nodes have
evicted keys meanwhile.

An interrupted restore leaves the items written so far. To finish it, run the same command again.

--merge does not undo deletes or clears, unless the nodes have forgotten them. A standalone node
forgets a delete at once.

Strong keys always get new versions. One that has changed since the backup is kept, and the exit
code is 1, because a counter or a fencing token would move back; --overwrite-strong accepts that.
A key with a TTL never replaces one, so that a restore takes no lock from its holder.`;

/** Size of one restore request. The node serves other clients between requests. */
const BATCH_BYTES = 512 * 1024;
/** Together longer than a node waits for the rest of an interrupted restore. */
const BUSY_RETRIES = 80;
const BUSY_RETRY_MS = 250;

/** Sends the selected items in batches, each encoded as a complete backup. */
async function sendInBatches(
  source: BackupFile,
  isSelected: (record: RecordCursor) => boolean,
  send: (batch: Uint8Array) => Promise<void>,
) {
  const chunks: Uint8Array[] = [];
  let writer: BackupWriter | undefined;
  const add = (record: RecordCursor): void => {
    if (!isSelected(record)) return;
    writer ??= startInMemoryBackup(chunks);
    writer.copy(record);
  };
  /** Sends the current batch if it has at least `minBytes`. */
  const flush = async (minBytes: number): Promise<void> => {
    if (writer === undefined || sumOf(chunks, ({ length }) => length) < minBytes) return;
    writer.finish();
    writer = undefined;
    await send(Buffer.concat(chunks.splice(0)));
  };
  await readBackup(source, add, () => flush(BATCH_BYTES));
  await flush(0);
}

/** A count is absent if the node does not report it. */
const OUTCOMES = [
  'items',
  'restored',
  'older',
  'expired',
  'refused',
  'skipped',
  'strong_restored',
  'strong_kept',
] as const;

/** Whether the node may have written items of a request that failed with `error`. */
function mayHaveWritten(error: unknown): boolean {
  if (!(error instanceof OrlopError)) return false;
  const isReset = ['ECONNRESET', 'EPIPE', 'ETIMEDOUT'].includes(codeOf(error.cause) ?? '');
  const isFromProxy = /^HTTP_50[24]$/.test(error.code);
  const isTimeout = error instanceof TimeoutError;
  return isReset || isFromProxy || isTimeout || isPartialRestoreMessage(error.message);
}

/** Sends a backup to a node, and tells the user how to finish if that ends early. */
class Upload {
  readonly #source: Source;
  readonly #isPiped: boolean;
  readonly total: { -readonly [Name in keyof RestoreSummary]: RestoreSummary[Name] } = {
    items: 0,
    restored: 0,
    older: 0,
    expired: 0,
    refused: 0,
  };
  unselected = 0;
  #isInFlight = false;

  constructor(source: Source, isPiped: boolean) {
    this.#source = source;
    this.#isPiped = isPiped;
  }

  async run(): Promise<void> {
    const { database, prefix } = this.#source.shell.flags;
    const selection = restoreSelection(database, prefix);
    const select = (record: RecordCursor): boolean => {
      const isSelected = selection?.(record) ?? true;
      if (!isSelected && isItem(record)) this.unselected++;
      return isSelected;
    };
    const stopListening = onShutdownSignal((signal) => this.#onSignal(signal));
    try {
      await sendInBatches(this.#source, select, (body) => this.#send(body));
    } catch (error) {
      // The error keeps its class, which decides the exit code.
      if (error instanceof Error && (this.total.items > 0 || mayHaveWritten(error)))
        error.message = this.#describe(error.message, this.#remedyFor(error));
      throw error;
    } finally {
      stopListening();
    }
  }

  /** Waits while the node runs another restore, which may be the rest of an interrupted one. */
  async #send(body: Uint8Array): Promise<void> {
    const { merge, node, overwriteStrong } = this.#source.shell.flags;
    const options = [...(merge ? ['merge'] : []), ...(node ? ['scope=node'] : [])];
    if (overwriteStrong) options.push('overwrite_strong');
    const path = `/cache/restore${options.length === 0 ? '' : '?'}${options.join('&')}`;
    const request = { method: 'POST', body };
    this.#isInFlight = true;
    for (let retries = 0; this.#isInFlight; retries++) {
      try {
        const outcome = await fetchFromNode(path, this.#source.shell, request);
        for (const name of OUTCOMES.filter((it) => it in outcome))
          this.total[name] = (this.total[name] ?? 0) + Number(outcome[name]);
        this.#isInFlight = false;
      } catch (error) {
        const isTaken = error instanceof BusyError && !mayHaveWritten(error);
        if (!isTaken || retries === BUSY_RETRIES) throw error;
        await sleep(systemTimers, BUSY_RETRY_MS);
      }
    }
  }

  #onSignal(signal: Signal): void {
    const reason = `interrupted by ${signal}`;
    const isPartial = this.#isInFlight || this.total.items > 0;
    const message = isPartial
      ? this.#describe(reason, this.#repetition)
      : `${reason}; nothing was restored`;
    printFailure({ code: 'INTERRUPTED', message }, this.#source.shell);
    exitBySignal(signal, this.#source.shell);
  }

  #describe(reason: string, remedy: string): string {
    return partialRestoreMessage(reason, this.total.restored, remedy);
  }

  get #repetition(): string {
    const input = this.#isPiped ? ', with the whole backup as its input' : '';
    return `run the same command again${input}`;
  }

  #remedyFor(error: Error): string {
    if (error instanceof InputError) return 'restore an intact copy of the whole backup';
    const first =
      error instanceof TimeoutError ? 'check the node or raise --timeout' : 'remove the cause';
    return `${first}, then ${this.#repetition}`;
  }
}

async function restore(shell: Shell<RestoreFlags>, file: string): Promise<void> {
  const source = { file, keys: loadDataKeys(shell.flags), shell };
  if (shell.flags.check) {
    let strong = 0;
    const items = await readBackup(source, ({ kind }) => {
      if (kind === 'strongPut') strong++;
    });
    const strongText = strong === 0 ? '' : `, ${strong} of them in the strong keyspace`;
    printResult(shell, { file, items, strong }, `${file} is valid: ${items} items${strongText}`);
    return;
  }
  const isPiped = !(await isFile(file));
  if (!isPiped) await readBackup(source);
  const upload = new Upload(source, isPiped);
  const evicted = await countEvictions(shell, () => upload.run());
  const { total, unselected } = upload;
  const summary = {
    ...total,
    items: total.items + unselected,
    unselected: unselected || undefined,
  };
  const { text, omissions, notes } = describeRestore(summary, {
    merge: shell.flags.merge === true,
    evicted,
    overwriteHint: 'add --overwrite-strong, and select them with --prefix',
  });
  printResult(shell, { ...summary, evicted: evicted || undefined }, text);
  if (!shell.flags.json) for (const note of notes) warn(shell, note);
  reportOmissions(shell, omissions);
}

export function define(command: CliCommand): void {
  const overwrite = new Option('--overwrite-strong', 'also set existing strong keys back');
  addDatabaseFlag(addConnectionFlags(command), 'all')
    .description('Restores the items of a backup to a cluster.')
    .argument('<file>', 'backup file, optionally gzipped, s3://BUCKET/KEY, or - for standard input')
    .option('--prefix <prefix>', 'restore only the keys with this prefix; may be repeated', append)
    .option('--merge', 'keep the backup’s versions, so that newer items and deletes win')
    .addOption(overwrite.conflicts(['merge', 'database', 'node']))
    .option('--node', 'restore only the keys that the node at --url owns')
    .option('--check', 'only verify the backup')
    .option('--data-key-file <file>', 'key file of an encrypted backup')
    .addHelpText('after', EXAMPLES)
    .handle(restore);
}
