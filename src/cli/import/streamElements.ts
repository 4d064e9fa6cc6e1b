/** Turns Redis' reply to `XINFO STREAM key FULL COUNT 0` into the elements of a stream. */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { writeString } from '../../protocol/packed.js';
import { idBytesOf, MAX_STREAM_NAME_BYTES, memberOf } from '../../protocol/streams.js';

type Element = readonly [member: Buffer, value: Buffer];
type Count = number | bigint;
type Pending = [id: Buffer, consumer: Buffer, deliveredMs: number, deliveries: Count];

/** Redis 6 lacks the optional fields. */
interface StreamInfo {
  readonly 'last-generated-id': Buffer;
  readonly 'max-deleted-entry-id'?: Buffer;
  readonly 'entries-added'?: Count;
  readonly entries: readonly [id: Buffer, fields: Buffer[]][];
  readonly groups: readonly unknown[][];
}

interface GroupInfo {
  readonly name: Buffer;
  readonly 'last-delivered-id': Buffer;
  readonly 'entries-read'?: Count | null;
  readonly pending: readonly Pending[];
  readonly consumers: readonly unknown[][];
}

interface ConsumerInfo {
  readonly name: Buffer;
  readonly 'seen-time': number;
  readonly 'active-time'?: number;
}

const EMPTY = Buffer.alloc(0);

function fieldsOf<T>(reply: readonly unknown[]): T {
  const pairs = reply.flatMap((name, at) => (at % 2 === 0 ? [[String(name), reply[at + 1]]] : []));
  return Object.fromEntries(pairs);
}

const idOf = (text: Buffer | string): Buffer => idBytesOf(String(text));

function numbers(...values: Count[]): Buffer {
  const bytes = Buffer.alloc(8 * values.length);
  for (const [at, value] of values.entries())
    bytes.writeBigInt64LE(BigInt.asIntN(64, BigInt(value)), 8 * at);
  return bytes;
}

function withLength(name: Buffer): Buffer {
  return Buffer.concat([Uint8Array.of(name.length, name.length >> 8), name]);
}

function* elementsOfGroup(group: GroupInfo, consumers: ConsumerInfo[]): Generator<Element> {
  const prefix = withLength(group.name);
  const progress = [idOf(group['last-delivered-id']), numbers(group['entries-read'] ?? -1)];
  yield [memberOf('group', group.name), Buffer.concat(progress)];
  for (const { name, 'seen-time': seenMs, 'active-time': activeMs = seenMs } of consumers)
    yield [memberOf('consumer', prefix, name), numbers(seenMs, activeMs)];
  for (const [id, consumer, deliveredMs, deliveries] of group.pending) {
    const value = Buffer.concat([numbers(deliveredMs, deliveries), consumer]);
    yield [memberOf('pending', prefix, idOf(id)), value];
    yield [memberOf('owned', prefix, withLength(consumer), idOf(id)), EMPTY];
  }
}

/** Members and values in turn. Undefined if the name of a group or consumer is too long. */
export function streamElements(reply: readonly unknown[]): Buffer[] | undefined {
  const stream = fieldsOf<StreamInfo>(reply);
  const elements: Element[] = [];
  for (const group of stream.groups.map(fieldsOf<GroupInfo>)) {
    const consumers = group.consumers.map(fieldsOf<ConsumerInfo>);
    if ([group, ...consumers].some(({ name }) => name.length > MAX_STREAM_NAME_BYTES))
      return undefined;
    for (const element of elementsOfGroup(group, consumers)) elements.push(element);
  }
  elements.sort(([a], [b]) => a.compare(b));
  const { length } = stream.entries;
  const ids = [stream['last-generated-id'], stream['max-deleted-entry-id'] ?? '0-0'].map(idOf);
  const removed = numbers(BigInt(stream['entries-added'] ?? length) - BigInt(length));
  elements.push([memberOf('header'), Buffer.concat([...ids, removed])]);
  const writer = new FrameWriter();
  for (const [id, fields] of stream.entries) {
    writer.truncate(0);
    for (const word of fields) writeString(writer, word);
    elements.push([memberOf('entry', idOf(id)), Buffer.from(writer.frame())]);
  }
  return elements.flat();
}
