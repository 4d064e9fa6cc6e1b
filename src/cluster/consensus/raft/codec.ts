/**
 * The binary encoding of Raft messages and of persistent state. A message is a u8 type, a u64 term
 * and the fields that `LAYOUTS` lists. Decoders throw `FormatError`, and return no views of their
 * input: a log entry must not keep a whole frame or file in memory.
 */
import { FieldReader, type FieldWriter, FormatError } from '../../../base/fields.js';
import type {
  Configuration,
  Entry,
  Message,
  MessageOf,
  PersistentState,
  StateUpdate,
} from './types.js';

interface Codec<T> {
  write(writer: FieldWriter, value: T): void;
  read(reader: FieldReader): T;
}

type Layout<T> = { readonly [K in keyof T]-?: Codec<T[K]> };

/** Encodes the fields of an object in the order of `layout`. */
function struct<T>(layout: Layout<T>): Codec<T> {
  const names = Object.keys(layout) as (keyof T)[];
  return {
    write(writer, value) {
      for (const name of names) layout[name].write(writer, value[name]);
    },
    read(reader) {
      const value = {} as T;
      for (const name of names) value[name] = layout[name].read(reader);
      return value;
    },
  };
}

const NO_LIMIT = 2 ** 32;

const count: Codec<number> = {
  write: (to, value) => to.count(value),
  read: (from) => from.count(),
};
const text: Codec<string> = { write: (to, value) => to.text(value), read: (from) => from.text() };
const flag: Codec<boolean> = {
  write: (to, value) => to.u8(Number(value)),
  read: (from) => from.u8() !== 0,
};
const bytes: Codec<Uint8Array> = {
  write: (to, value) => to.block(value),
  read: (from) => from.block(NO_LIMIT),
};
const ids: Codec<readonly string[]> = {
  write(to, list) {
    to.u8(list.length);
    for (const id of list) to.text(id);
  },
  read: (from) => Array.from({ length: from.u8() }, () => from.text()),
};
const configuration = struct<Configuration>({ voters: ids, learners: ids });

/** A u32 size, then for each entry: u64 term, u8 has-configuration, configuration, data. */
const entries: Codec<readonly Entry[]> = {
  write(to, list) {
    to.sized32(() => {
      for (const entry of list) {
        to.count(entry.term);
        flag.write(to, entry.configuration !== undefined);
        if (entry.configuration !== undefined) configuration.write(to, entry.configuration);
        to.block(entry.data);
      }
    });
  },
  read(outer) {
    const from = new FieldReader(outer.block(NO_LIMIT));
    const list: Entry[] = [];
    while (from.remaining > 0) {
      const term = from.count();
      const change = flag.read(from) ? configuration.read(from) : undefined;
      list.push({ term, data: from.view(from.u32()), configuration: change });
    }
    return list;
  },
};

/** The position in this table is the type on the wire. */
const LAYOUTS: { readonly [T in Message['type']]: Layout<Omit<MessageOf<T>, 'type' | 'term'>> } = {
  preVote: { lastIndex: count, lastTerm: count },
  preVoteResponse: { granted: flag },
  requestVote: { lastIndex: count, lastTerm: count, isTransfer: flag },
  voteGranted: {},
  appendEntries: { prevIndex: count, prevTerm: count, commitIndex: count, entries },
  appendAccepted: { matchIndex: count },
  appendRejected: { prevIndex: count, hintIndex: count },
  heartbeat: { commitIndex: count, readRound: count },
  heartbeatResponse: { readRound: count },
  installSnapshot: {
    lastIndex: count,
    lastTerm: count,
    configuration,
    offset: count,
    done: flag,
    chunk: bytes,
  },
  snapshotResponse: { lastIndex: count, offset: count },
  readIndex: { context: count },
  readIndexResponse: { context: count, commitIndex: count, commitTerm: count },
  timeoutNow: {},
};

export const TYPES = Object.keys(LAYOUTS) as Message['type'][];
const MESSAGES = TYPES.map((type) => struct({ term: count, ...LAYOUTS[type] } as Layout<Message>));

export function writeMessage(writer: FieldWriter, message: Message): void {
  const code = TYPES.indexOf(message.type);
  writer.u8(code);
  MESSAGES[code]?.write(writer, message);
}

export function readMessage(reader: FieldReader): Message {
  const code = reader.u8();
  const fields = MESSAGES[code]?.read(reader);
  if (fields === undefined) throw new FormatError(`unknown Raft message type ${code}`);
  return Object.assign(fields, { type: TYPES[code] });
}

export const stateUpdateCodec = struct<StateUpdate>({
  term: count,
  votedFor: text,
  firstIndex: count,
  entries,
});

export const persistentStateCodec = struct<PersistentState>({
  term: count,
  votedFor: text,
  snapshot: struct({ index: count, term: count, configuration, data: bytes }),
  entries,
});
