/**
 * The messages of Raft, and the encoding of these and of persistent state. A message is a u8 type,
 * a u64 term and the fields that `VARIANTS` lists. Decoders throw `FormatError`, and return no
 * views of their input: a log entry must not keep a whole frame or file in memory.
 */
import {
  block,
  type Codec,
  count,
  flag,
  list,
  optional,
  struct,
  text,
  u8,
  union,
  type ValueOf,
} from '../../base/fieldCodec.js';
import { FieldReader } from '../../base/fields.js';
import type { Configuration, Entry, PersistentState, StateUpdate } from './types.js';

const bytes = block(2 ** 32);
const ids = list(u8, text());
const configuration = struct<Configuration>({ voters: ids, learners: ids });
const change = optional(configuration);

/** A u32 size, then for each entry: u64 term, u8 has-configuration, configuration, data. */
const entries: Codec<readonly Entry[]> = {
  write(to, all) {
    to.sized32(() => {
      for (const entry of all) {
        to.count(entry.term);
        change.write(to, entry.configuration);
        to.block(entry.data);
      }
    });
  },
  read(outer) {
    const from = new FieldReader(bytes.read(outer));
    const all: Entry[] = [];
    while (from.remaining > 0) {
      const term = from.count();
      const configuration = change.read(from);
      all.push({ term, data: from.view(from.u32()), configuration });
    }
    return all;
  },
};

const term = count;
/** The position in this table is the type on the wire. */
const VARIANTS = {
  /** Pre-Vote (§9.6) carries the term that the sender would use, and changes no state. */
  preVote: struct({ term, lastIndex: count, lastTerm: count }),
  preVoteResponse: struct({ term, granted: flag }),
  /** `isTransfer`: the current leader asked for this election, so voters do not protect it. */
  requestVote: struct({ term, lastIndex: count, lastTerm: count, isTransfer: flag }),
  voteGranted: struct({ term }),
  appendEntries: struct({ term, prevIndex: count, prevTerm: count, commitIndex: count, entries }),
  /** The sender's log matches the leader's up to `matchIndex`, and is durable. */
  appendAccepted: struct({ term, matchIndex: count }),
  /** The logs differ at `prevIndex`. They may match at `hintIndex`. */
  appendRejected: struct({ term, prevIndex: count, hintIndex: count }),
  /** `readRound` is 0 unless reads wait for the response. */
  heartbeat: struct({ term, commitIndex: count, readRound: count }),
  heartbeatResponse: struct({ term, readRound: count }),
  installSnapshot: struct({
    term,
    lastIndex: count,
    lastTerm: count,
    configuration,
    offset: count,
    done: flag,
    chunk: bytes,
  }),
  /** The sender has `offset` bytes of that snapshot. */
  snapshotResponse: struct({ term, lastIndex: count, offset: count }),
  readIndex: struct({ term, context: count }),
  readIndexResponse: struct({ term, context: count, commitIndex: count, commitTerm: count }),
  timeoutNow: struct({ term }),
};
export const TYPES = Object.keys(VARIANTS);
const message = union('type', VARIANTS);
export const { write: writeMessage, read: readMessage } = message;

export type Message = ValueOf<typeof message>;
export type MessageOf<T extends Message['type']> = Extract<Message, { readonly type: T }>;
/** Any message without its term. */
export type MessageBody = { [T in Message['type']]: Omit<MessageOf<T>, 'term'> }[Message['type']];

export const stateUpdateCodec = struct<StateUpdate>({
  term,
  votedFor: text(),
  firstIndex: count,
  entries,
});

export const persistentStateCodec = struct<PersistentState>({
  term,
  votedFor: text(),
  snapshot: struct({ index: count, term, configuration, data: bytes }),
  entries,
});
