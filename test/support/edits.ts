/** Reads and edits the collections of a rig with Redis commands. */
import { databaseOf, nameOf } from '../../src/base/databases.js';
import { commandsOf, type Description, descriptionOf } from './collections.js';
import type { Operation } from './elements.js';
import { parseFrame, type RespCommand, type RespFrame } from './respClient.js';
import type { Rig } from './rig.js';
import { TestKeyspace } from './testKeyspace.js';
import { bytesOf } from './wire.js';

/** A stored key. */
export type Key = string | Uint8Array;

/** Runs the commands as one transaction in the key's database. They get the key's name. */
export function transact(
  rig: Rig,
  key: Key,
  commandsOn: (name: Uint8Array) => readonly RespCommand[],
): RespFrame[] {
  const keyspace = new TestKeyspace(rig);
  keyspace.database = databaseOf(bytesOf(key));
  const commands = commandsOn(nameOf(bytesOf(key)));
  const text = commands.length === 1 ? keyspace.reply(...commands) : keyspace.call(...commands);
  const replies: RespFrame[] = [];
  for (let at = 0; at < text.length; at += replies.at(-1)?.raw.length ?? 0)
    replies.push(parseFrame(text, at) as RespFrame);
  return replies;
}

function throwIfError(replies: readonly RespFrame[]): void {
  const error = replies.find(({ type }) => type === '-');
  if (error !== undefined) throw new Error(error.text ?? '');
}

/** Makes one change of the key. Throws the text of an error reply, or the name of a status. */
export function edit(
  rig: Rig,
  type: number,
  key: Key,
  operations: readonly Operation[],
  ttlMs?: number,
): void {
  const commandsOn = (name: Uint8Array): RespCommand[] => [
    ...commandsOf(type, name, operations),
    ...(ttlMs === undefined ? [] : [['PEXPIRE', name, ttlMs]]),
  ];
  throwIfError(transact(rig, key, commandsOn));
}

/** Reads the first elements, which makes a large collection a tree. Throws like `edit`. */
export function describeKey(rig: Rig, key: Key, limit = 0): Description | undefined {
  const [reply] = transact(rig, key, (name) => [['orlop.elements', name, 0, limit]]);
  throwIfError([reply as RespFrame]);
  return descriptionOf(reply as RespFrame);
}
