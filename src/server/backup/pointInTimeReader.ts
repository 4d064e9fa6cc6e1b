/**
 * Gets the durable databases of a backup from their masters, a page at a time. A master's main
 * thread makes the pages (`pointInTimeSource.ts`), and BACKUP_PAGE carries them to another node.
 *
 *   request    key: the name of the copy | encoding: the database
 *              VERSION: a fingerprint of its masters
 *              CURSOR: the page, from 0; without one, the copy is freed
 *   response   OK with log records, NOT_FOUND after the last page, or INTERNAL with a reason
 */
import { createHash } from 'node:crypto';
import type { AdminHandler, BackupPageRequest } from '../../admin/operations.js';
import { databasesIn } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import { ignore } from '../../base/ignore.js';
import { invariant } from '../../base/invariant.js';
import type { Random } from '../../base/random.js';
import type { Service } from '../../pipeline/stages/services.js';
import { copyBytes } from '../../protocol/bytes.js';
import { requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { FLAG_CURSOR, FLAG_VERSION, OP_BACKUP_PAGE } from '../../protocol/wire.js';
import { replicaSetsOf } from '../../topology/replicaSets.js';
import type { Topology } from '../../topology/topology.js';
import type { Selection } from './sourceNodes.js';

type Page = Uint8Array | null;

/** The share of one master in one database. */
interface Copy extends Omit<BackupPageRequest, 'id' | 'page'> {
  readonly ask: (request: BackupPageRequest) => Promise<Page>;
}

/** The master of each partition. Nodes with equal fingerprints divide the database alike. */
export function mastersOf(topology: Topology, database: number) {
  const masters = [...replicaSetsOf(topology, 1 << database)].map(
    ([partition, { master }]) => [partition, master] as const,
  );
  const fingerprint = createHash('sha256').update(masters.join()).digest().readBigUInt64LE();
  return { masters, fingerprint };
}

export function pageRequest({ id, database, masters, page }: BackupPageRequest): Uint8Array {
  const flags = FLAG_VERSION | (page === undefined ? 0 : FLAG_CURSOR);
  const fields = { flags, encoding: database, version: masters ?? 0n, cursor: BigInt(page ?? 0) };
  return requestFrame({ id: 0, opcode: OP_BACKUP_PAGE, key: id, ...fields });
}

/** Returns undefined if the request is worth repeating. */
function decodePage({
  status,
  bytes,
  bodyAt,
  bodyEnd,
}: ResponseReader): [Page | Error] | undefined {
  if (status === STATUS.OK) return [copyBytes(bytes, bodyAt, bodyEnd)];
  if (status === STATUS.NOT_FOUND) return [null];
  return status === STATUS.INTERNAL ? [new Error(readText(bytes, bodyAt, bodyEnd))] : undefined;
}

export function backupPageService(handleAdmin: AdminHandler): Service {
  return {
    opcodes: [OP_BACKUP_PAGE],
    handle(session, request) {
      const { id, opcode, encoding: database } = request;
      const respond = (status: number, body: Uint8Array | string = ''): void =>
        session.respond({ id, opcode, status, body });
      if (!session.isPeer) return respond(STATUS.FORBIDDEN);
      const cursor = request.field(FLAG_CURSOR);
      const page = cursor === undefined ? undefined : Number(cursor);
      const masters = request.field(FLAG_VERSION) ?? 0n;
      handleAdmin('backupPage', { id: readText(request.key()), database, masters, page }).then(
        (records) => (records ? respond(STATUS.OK, records) : respond(STATUS.NOT_FOUND)),
        (error: unknown) => respond(STATUS.INTERNAL, messageOf(error)),
      );
    },
  };
}

export interface PointInTimeReaderDeps {
  readonly handleAdmin: AdminHandler;
  readonly random: Random;
  readonly self: string | undefined;
  /** Without it, the backup has the keys of this node. */
  readonly selection: Selection | undefined;
}

export class PointInTimeReader {
  /** A mask. */
  readonly databases: number;
  /** The masters that are no sources. The backup cannot start unless there are none. */
  readonly missing = new Set<string>();
  readonly #random: Random;
  readonly #copies: Copy[] = [];
  #freeCopy: () => void = ignore;
  #isStopped = false;

  constructor({ handleAdmin, random, self, selection }: PointInTimeReaderDeps, databases: number) {
    this.databases = databases;
    this.#random = random;
    const askSelf: Copy['ask'] = (request) => handleAdmin('backupPage', request);
    for (const database of databasesIn(databases)) {
      if (selection === undefined) {
        this.#copies.push({ database, masters: undefined, ask: askSelf });
        continue;
      }
      const { masters, fingerprint } = mastersOf(selection.topology, database);
      for (const id of new Set(masters.map(([, master]) => master))) {
        const source = selection.sources.find((it) => it.id === id);
        if (source === undefined) this.missing.add(id);
        const askPeer: Copy['ask'] = async (request) => {
          const [page = null] = (await source?.call(pageRequest(request), decodePage)) ?? [];
          if (page instanceof Error) throw page;
          return page;
        };
        this.#copies.push({ database, masters: fingerprint, ask: id === self ? askSelf : askPeer });
      }
    }
  }

  /** Yields records, or nothing to show that a master is still at work. */
  async *pages(): AsyncGenerator<Uint8Array> {
    invariant(this.missing.size === 0, 'a backup reads every master');
    for (const { ask, ...copy } of this.#copies) {
      const id = Buffer.from(this.#random.bytes(8)).toString('hex');
      this.#freeCopy = () => void ask({ ...copy, id, page: undefined }).catch(ignore);
      for (let page = 0; ; page++) {
        const records = await ask({ ...copy, id, page }).catch((error: unknown) => {
          throw new Error(`failed to copy database ${copy.database}: ${messageOf(error)}`);
        });
        if (this.#isStopped) throw new Error('the backup has been stopped');
        if (records === null) break;
        yield records;
      }
      this.#freeCopy();
      this.#freeCopy = ignore;
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#freeCopy();
  }
}
