/** The sources of `orlop warm`: a running cluster, or a backup. */

import { databaseOf, storedKey } from '../../base/databases.js';
import { rethrowTagError } from '../../client/caching/tags.js';
import { BackupReader } from '../../persistence/backup/backupReader.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import { copyBytes } from '../../protocol/bytes.js';
import { OrlopError } from '../../protocol/errors.js';
import { decodeTaggedEntry, TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';
import { textBytes, toLatin1 } from '../../protocol/text.js';
import { TYPE_TAGGED } from '../../protocol/wire.js';
import { restoreSelection } from '../../server/backup/restoreSelection.js';
import { type BackupFile, readBackup } from '../backup/readBackup.js';
import { requestBackup } from '../backup/requestBackup.js';
import type { ClientShell, ConnectionOptions } from '../connectionFlags.js';
import { type Item, ItemReader, storedKeyPages } from '../itemReader.js';
import type { Chunks } from '../nodeHttp.js';

/** The number of concurrent reads, and so of values in memory. */
const PAGE_KEYS = 128;

/** Yields the items under a prefix, and their tag keys: an entry without its tags is a miss. */
export interface Source {
  /** Says which of the selected keys `read` cannot see. */
  omissions?(): Promise<string[]>;
  /** The number of items, or an estimate. */
  count(): Promise<number>;
  /** Awaits `onItems` before it reads the next batch. */
  read(onItems: (items: readonly Item[]) => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

/** The stored keys of an item's tags that `prefix` does not cover, as `toLatin1`s. */
function otherTagKeys(
  key: Uint8Array,
  encoding: number,
  value: Uint8Array,
  prefix: string,
): string[] {
  const entry = encoding === TYPE_TAGGED ? decodeTaggedEntry(value) : undefined;
  const keys = [...(entry?.tags.keys() ?? [])].map((tag) => TAG_KEY_PREFIX + tag);
  return keys
    .filter((name) => !name.startsWith(prefix))
    .map((name) => toLatin1(storedKey(databaseOf(key), textBytes(name))));
}

/** Rethrows an error with a message that names the source, to distinguish it from the target. */
function rethrowSourceError(error: unknown): never {
  if (!(error instanceof OrlopError)) throw error;
  // Its class decides the exit code, and several calls may share the error itself.
  throw Object.create(error, { message: { value: `cannot read the source: ${error.message}` } });
}

export function clusterSource(
  options: ConnectionOptions,
  prefix: string,
  databases: readonly number[],
): Source {
  const reader = new ItemReader(options);
  const copiedTags = new Set<string>();

  async function* pages(): AsyncGenerator<Uint8Array[]> {
    try {
      yield* storedKeyPages(options, prefix, databases, PAGE_KEYS);
    } catch (error) {
      rethrowSourceError(error);
    }
  }

  async function readWithTags(keys: readonly Uint8Array[]): Promise<Item[]> {
    const items = await reader.read(keys);
    const tagKeys = items
      .flatMap(({ key, fields, value }) => otherTagKeys(key, fields.encoding, value, prefix))
      .filter((key) => !copiedTags.has(key) && copiedTags.add(key))
      .map((key) => Buffer.from(key, 'latin1'));
    return [...(await reader.read(tagKeys).catch(rethrowTagError)), ...items];
  }

  return {
    async count() {
      let count = 0;
      for await (const page of pages()) count += page.length;
      return count;
    },
    async read(onItems) {
      for await (const page of pages())
        await onItems(await readWithTags(page).catch(rethrowSourceError));
    },
    close: () => reader.close(),
  };
}

function itemOf(record: RecordCursor): Item {
  const { kind, encoding, expiryMs } = record;
  const fields = { kind, encoding, expiryMs, version: record.version() } as const;
  return { key: copyBytes(record.key()), value: copyBytes(record.value()), fields };
}

async function* itemsOf(backup: Chunks): AsyncGenerator<Item[]> {
  const items: Item[] = [];
  const reader = new BackupReader(Number.POSITIVE_INFINITY, (record) => {
    if (record.kind !== 'strongPut' && record.kind !== 'remove') items.push(itemOf(record));
  });
  try {
    for await (const chunk of backup) {
      reader.push(chunk);
      yield items.splice(0);
    }
    reader.finish();
  } catch (error) {
    rethrowSourceError(error);
  }
}

/**
 * Reads a whole cluster in bulk, as a backup. That takes an administrator and a majority of the
 * owners, so `byKey` takes over if the source refuses.
 */
export function bulkSource(shell: ClientShell, byKey: Source): Source {
  return {
    ...byKey,
    async read(onItems) {
      const backup = await requestBackup('cluster', ['plain'], shell).catch(() => undefined);
      if (backup === undefined) return byKey.read(onItems);
      for await (const items of itemsOf(backup)) await onItems(items);
    },
  };
}

/** Verifies the whole backup first, and throws `InputError` if it is damaged. */
export async function backupSource(
  backup: BackupFile,
  prefix: string,
  databases: readonly number[],
): Promise<Source & { readonly strongKeys: number }> {
  const isSelected = restoreSelection(undefined, prefix === '' ? [] : [prefix]) ?? (() => true);
  const hasPrefix = (record: RecordCursor): boolean =>
    databases.includes(databaseOf(record.key())) && isSelected(record);
  const tagKeys = new Set<string>();
  /** By key, the number of removes to come. Each undoes the records before it. */
  const removes = new Map<string, number>();
  const addRemoves = (record: RecordCursor, count: number): void => {
    const key = toLatin1(record.key());
    removes.set(key, (removes.get(key) ?? 0) + count);
  };
  let count = 0;
  let strongKeys = 0;
  await readBackup(backup, (record) => {
    if (record.kind === 'strongPut' && isSelected(record)) strongKeys++;
    if (record.kind === 'remove') addRemoves(record, 1);
    if (record.kind !== 'put' || !hasPrefix(record)) return;
    count++;
    for (const key of otherTagKeys(record.key(), record.encoding, record.value(), prefix))
      tagKeys.add(key);
  });
  const isWanted = (record: RecordCursor): boolean =>
    hasPrefix(record) || (tagKeys.size > 0 && tagKeys.has(toLatin1(record.key())));
  return {
    strongKeys,
    count: async () => count + tagKeys.size,
    async read(onItems) {
      const items: Item[] = [];
      const add = (record: RecordCursor): void => {
        if (record.kind === 'remove') addRemoves(record, -1);
        else if (removes.size > 0 && removes.get(toLatin1(record.key()))) return;
        else if (record.kind !== 'strongPut' && isWanted(record)) items.push(itemOf(record));
      };
      await readBackup(backup, add, () => onItems(items.splice(0)));
    },
    close: async () => undefined,
  };
}
