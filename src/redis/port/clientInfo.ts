/** A connection's line in CLIENT INFO and CLIENT LIST. */
import { userOf } from '../../security/clientPrincipal.js';
import type { CommandInput } from './commandInput.js';
import type { ConnectionState } from './connectionState.js';
import { subscriptionFields } from './pubSubCommands.js';

interface InputState {
  readonly input: CommandInput;
  /** The memory of a long command that has not finished. */
  readonly argumentBytes: number;
  readonly receivedBytes: number;
}

export function clientInfo(
  client: ConnectionState,
  { input, argumentBytes, receivedBytes }: InputState,
): string {
  const { socket, transaction, replies, session, openedMs } = client;
  const { thread } = client.host;
  const { name, readMs } = replies.recorder;
  const { unreadBytes, memoryBytes } = input;
  const secondsSince = (timeMs: number): number =>
    Math.floor((thread.clock.monotonicMs() - timeMs) / 1000);
  const flags =
    (client.subscriptionCount > 0 ? 'P' : '') +
    (transaction.queued ? 'x' : '') +
    (client.blocking?.isBlocked ? 'b' : '');
  return [
    `id=${client.id} addr=${socket.remoteAddress}:${socket.remotePort}`,
    `laddr=${socket.localAddress}:${socket.localPort} name=${client.name}`,
    `age=${secondsSince(openedMs)} idle=${secondsSince(Math.max(openedMs, readMs))}`,
    `flags=${flags + (client.tracking?.flags ?? '') || 'N'} db=${client.database}`,
    subscriptionFields(client),
    `multi=${transaction.queued?.length ?? -1} watch=${transaction.watched?.size ?? 0}`,
    `qbuf=${unreadBytes} qbuf-free=${Math.max(memoryBytes - unreadBytes, 0)}`,
    `argv-mem=${argumentBytes} multi-mem=${transaction.memoryBytes}`,
    `obl=0 oll=${replies.length} omem=${replies.unsentBytes} tot-mem=${session.memoryBytes}`,
    `cmd=${name === 'unknown' ? 'NULL' : name} user=${userOf(client.principal)}`,
    `redir=${client.tracking?.options.redirect ?? -1} resp=${client.version}`,
    `lib-name=${client.libraryName} lib-ver=${client.libraryVersion}`,
    `io-thread=${thread.lane.index} tot-net-in=${receivedBytes}`,
    `tot-net-out=${replies.sentBytes} tot-cmds=${replies.recorder.commands}`,
  ].join(' ');
}
