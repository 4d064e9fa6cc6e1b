/**
 * The messages that a script publishes. They are buffered like its writes, and handed over
 * between the commit and the release of its locks. PUBLISH returns a count that only other threads
 * know. So if a message may have subscribers on the node, the attempt is discarded, and repeated
 * once they have been counted.
 */

import { mapKeyOf } from '../../base/mapKey.js';
import type { Publisher } from '../../pipeline/callRunner.js';
import { requestFrame } from '../../protocol/request.js';
import { FLAG_SHARDED, OP_PUBLISH } from '../../protocol/wire.js';

export interface ScriptMessage {
  readonly channel: Buffer;
  readonly payload: Buffer;
  readonly isSharded: boolean;
}

/** By `topicOf`. */
export type SubscriberCounts = Map<string, number>;

export const topicOf = ({ channel, isSharded }: ScriptMessage): string =>
  `${Number(isSharded)}${mapKeyOf(channel)}`;

/** Fills `counts`. */
export async function countSubscribers(
  publisher: Publisher,
  messages: readonly ScriptMessage[],
  counts: SubscriberCounts,
): Promise<void> {
  const topics = new Map(messages.map((message) => [topicOf(message), message]));
  const counted = [...topics].map(([topic, { channel, isSharded }]) =>
    publisher.countOnNode(channel, isSharded).then((count) => counts.set(topic, count)),
  );
  await Promise.all(counted);
}

export function requestOf({ channel: key, payload: value, isSharded }: ScriptMessage): Uint8Array {
  const flags = isSharded ? FLAG_SHARDED : 0;
  return requestFrame({ id: 0, opcode: OP_PUBLISH, flags, key, value });
}
