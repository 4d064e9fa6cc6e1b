/**
 * `GET /v1/streams/groups/{key}` and `/v1/streams/pending/{key}` list a stream's consumer groups
 * and a group's pending entries. XINFO GROUPS cannot be paged, and XPENDING counts as a read of the
 * key, so these use internal commands (`assembly/redis/commands/streamInfo.ts`).
 */
import { COST, chargeWork } from '../../base/workBudget.js';
import { badRequest } from '../../protocol/badRequest.js';
import type { JsonBytes } from '../../protocol/collections.js';
import type { GroupPage, PendingPage } from '../../protocol/http/diagnostics.js';
import { jsonOf } from '../../protocol/packed.js';
import { decodeCommand } from '../../protocol/resp/command.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { readCallRequest } from '../../protocol/storedItems.js';
import { readText, textBytes } from '../../protocol/text.js';
import { callFailure, parseRange } from './collections.js';
import type { Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { codeReply, jsonReply } from './replies.js';

const GROUP_FIELDS = 5;
const PENDING_FIELDS = 4;

/** Reads the bulk strings of a reply in order. */
class Fields {
  readonly #fields: readonly Uint8Array[];
  #next = 0;

  constructor(fields: readonly Uint8Array[]) {
    this.#fields = fields;
  }

  #take(): Uint8Array {
    return this.#fields[this.#next++] as Uint8Array;
  }

  text(): string {
    return readText(this.#take());
  }

  number(): number {
    return Number(this.text());
  }

  name(): JsonBytes {
    return jsonOf(Buffer.from(this.#take()));
  }

  /** Reads the remaining fields as rows of `width` each. */
  rows<Row>(width: number, readRow: () => Row): Row[] {
    return Array.from({ length: (this.#fields.length - this.#next) / width }, readRow);
  }
}

function pageReply(response: ResponseReader, readPage: (fields: Fields) => object): Reply {
  const { status, bytes, bodyAt, bodyEnd } = response;
  const fields = status === STATUS.OK ? decodeCommand(bytes, bodyAt, bodyEnd) : undefined;
  if (fields === undefined) return callFailure(response) ?? codeReply(STATUS.NOT_FOUND);
  chargeWork((bodyEnd - bodyAt) * COST.textByte);
  return jsonReply(200, readPage(new Fields(fields)));
}

const readGroups = (fields: Fields): GroupPage => ({
  length: fields.number(),
  groups: fields.rows(GROUP_FIELDS, () => ({
    name: fields.name(),
    consumers: fields.number(),
    pending: fields.number(),
    lag: fields.number(),
    last_delivered_id: fields.text(),
  })),
});

const readPending = (fields: Fields): PendingPage => ({
  length: fields.number(),
  entries: fields.rows(PENDING_FIELDS, () => ({
    id: fields.text(),
    consumer: fields.name(),
    idle_ms: fields.number(),
    deliveries: fields.number(),
  })),
});

/** Throws `StatusError`. */
function parseGroup(parameters: URLSearchParams): Uint8Array {
  const text = parameters.get('group');
  const base64 = parameters.get('group_base64');
  if (text !== null && base64 === null) return textBytes(text);
  if (text !== null || base64 === null) throw badRequest('give either group or group_base64');
  const name = Buffer.from(base64, 'base64');
  if (name.toString('base64') !== base64) throw badRequest('group_base64 is not base64');
  return name;
}

export function listGroups(call: KeyCall): void {
  call.checkQuery(['offset', 'limit']);
  const range = parseRange(new URLSearchParams(call.exchange.query));
  const request = readCallRequest('orlop.groups', call.storedKey, range);
  call.execute(request, (response) => pageReply(response, readGroups));
}

export function listPending(call: KeyCall): void {
  call.checkQuery(['group', 'group_base64', 'offset', 'limit']);
  const parameters = new URLSearchParams(call.exchange.query);
  const operands = [parseGroup(parameters), ...parseRange(parameters)];
  const request = readCallRequest('orlop.pending', call.storedKey, operands);
  call.execute(request, (response) => pageReply(response, readPending));
}
