import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { pipeline, type Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import type { Command } from 'commander';
import { systemClock } from '../../base/clock.js';
import { InputError, messageOf } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { BackupReader, GZIP } from '../../persistence/backup/backupReader.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { DataKeys } from '../../persistence/disk/dataKeys.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import type { RecordWalk } from '../../persistence/format/record.js';
import { OrlopError } from '../../protocol/errors.js';
import { type AccessFlags, withAccess } from '../access.js';
import { type Shell, say } from '../context.js';
import { askNode } from '../nodeHttp.js';
import { jsonText } from '../shownValue.js';
import { keysOf } from './backup.js';

interface RestoreFlags extends AccessFlags {
  readonly merge?: boolean;
  readonly check?: boolean;
  readonly dataKeyFile?: string;
}

const EXAMPLES = `
Examples:
  orlop restore cache.orlop
  orlop restore cache.orlop.gz --url cache-2:7700
  orlop restore cache.orlop --merge           leaves alone what was changed after the backup
  orlop restore cache.orlop --check           says whether the backup is whole, and asks no node

Keys that are not in the backup stay as they are. A file is checked before anything is sent, what
comes through a pipe as it comes. A node with less memory than the items need evicts as always.

A node that is alone does not remember what was deleted. With --merge, such keys come back, too; but
if the node keeps a log, they may be gone again after its next start. Without --merge they stay.`;

/** A part of a backup that is sent at once: the node sees to others between two of them. */
const PART_BYTES = 512 * 1024;

/** The backup in a file, or from standard input (`-`), unpacked. */
async function streamOf(file: string, shell: Shell): Promise<Readable> {
  const source = file === '-' ? shell.stdin : createReadStream(file);
  await once(source, 'readable');
  const first: Buffer | null = source.read();
  if (first === null) return source;
  source.unshift(first);
  return first[0] === GZIP ? pipeline(source, createGunzip(), () => undefined) : source;
}

/** Only a file can be read twice. */
async function isFile(file: string): Promise<boolean> {
  return file !== '-' && (await stat(file)).isFile();
}

/** Sends the items of a backup on in parts, each of which is a backup of its own. */
class Parts {
  readonly #send: (part: Uint8Array) => Promise<void>;
  #pieces: Uint8Array[] = [];
  #bytes = 0;
  #writer: BackupWriter | undefined;

  constructor(send: (part: Uint8Array) => Promise<void>) {
    this.#send = send;
  }

  /** Takes the put that a walk is at. */
  add(walk: RecordWalk): void {
    this.#writer ??= new BackupWriter(
      systemRandom.bytes(SALT_BYTES),
      systemClock.nowMs(),
      (bytes) => {
        this.#pieces.push(bytes.slice());
        this.#bytes += bytes.length;
      },
    );
    const { encoding, expiryMs } = walk;
    const fields = { kind: 'put', encoding, expiryMs, version: walk.version() } as const;
    this.#writer.put(fields, walk.key(), walk.value());
  }

  /** Sends what has come together, if that is enough for a part. */
  async flush(leastBytes: number): Promise<void> {
    if (this.#writer === undefined || this.#bytes < leastBytes) return;
    this.#writer.finish();
    const part = Buffer.concat(this.#pieces);
    this.#writer = undefined;
    this.#pieces = [];
    this.#bytes = 0;
    await this.#send(part);
  }
}

/**
 * Reads a whole backup, hands on each item, and waits after each piece; how many items it has.
 * Throws `InputError` when the backup is damaged or can't be read.
 */
async function read(
  source: { readonly file: string; readonly keys: DataKeys; readonly shell: Shell },
  take: (walk: RecordWalk) => void = () => undefined,
  wait: () => Promise<void> = async () => undefined,
): Promise<number> {
  const { file, keys, shell } = source;
  const reader = new BackupReader(Number.POSITIVE_INFINITY, take, keys);
  try {
    for await (const piece of await streamOf(file, shell)) {
      reader.take(piece as Buffer);
      await wait();
    }
    reader.finish();
  } catch (error) {
    if (error instanceof OrlopError) throw error;
    throw new InputError(`${file}: ${messageOf(error)}`);
  }
  return reader.items;
}

const OUTCOMES = ['items', 'restored', 'older', 'expired', 'refused'] as const;
type Outcome = Readonly<Record<(typeof OUTCOMES)[number], number>>;

function sentenceOf({ items, restored, older, expired, refused }: Outcome): string {
  const rest = [
    [older, 'are older than what is there'],
    [expired, 'have expired'],
    [refused, 'are larger than the node takes, or from the future'],
  ] as const;
  const others = rest.filter(([count]) => count > 0).map(([count, why]) => `${count} ${why}`);
  return [`${restored} of ${items} items restored`, ...others].join('; ');
}

async function restore(file: string, flags: RestoreFlags, shell: Shell): Promise<void> {
  const source = { file, keys: keysOf(flags), shell };
  if (flags.check) {
    const items = await read(source);
    if (flags.json) say(shell, jsonText({ file, items }));
    else say(shell, `${file} is whole: ${items} items`);
    return;
  }
  if (await isFile(file)) await read(source);
  const total = { items: 0, restored: 0, older: 0, expired: 0, refused: 0 };
  const path = flags.merge ? '/cache/restore?merge' : '/cache/restore';
  const parts = new Parts(async (body) => {
    const outcome = await askNode(path, flags, shell, { method: 'POST', body });
    for (const name of OUTCOMES) total[name] += Number(outcome[name]);
  });
  await read(
    source,
    (walk) => parts.add(walk),
    () => parts.flush(PART_BYTES),
  );
  await parts.flush(0);
  say(shell, flags.json ? jsonText(total) : sentenceOf(total));
}

/** `orlop restore` */
export function define(command: Command, shell: Shell): void {
  withAccess(command)
    .description('Sets every item of a backup on a node.')
    .argument('<file>', 'a backup, compressed or not, or - for standard input')
    .option('--merge', 'keep the versions of the backup: what is newer on the node stays')
    .option('--check', 'only check the file')
    .option('--data-key-file <file>', 'the keys of an encrypted backup')
    .addHelpText('after', EXAMPLES)
    .action((file: string, flags: RestoreFlags) => restore(file, flags, shell));
}
