/** Parses a connection's commands a second time, if the hot keys or the monitor want them. */
import { asBuffer } from '../../base/asBuffer.js';
import type { MonitoredClient } from '../../pipeline/monitoring/requestMonitor.js';
import { sampledName } from '../../pipeline/monitoring/sampledKey.js';
import type { RequestRecorder } from '../../pipeline/requestStats/recorder.js';
import { ArgumentReader } from '../../protocol/resp/command.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import { keyspaceCommandOf } from '../engine/commandTable.js';
import { type Arguments, fitsArity, keysOf, mayNameOtherKeys } from '../engine/redisCommand.js';
import type { CommandObserver } from './commandInput.js';
import type { ConnectionState } from './connectionState.js';
import { firstWordOf } from './portCommands.js';

/** No object is made for the arguments beyond these, so their keys are not seen. */
const MAX_ARGUMENTS = 1024;
const LINE_FEED = 0x0a;

type Client = ConnectionState & { readonly label: string };

export class CommandSampler implements CommandObserver {
  readonly #client: Client;
  readonly #arrival: { readonly readMs: number };
  readonly #recorder: RequestRecorder;

  constructor(client: Client, arrival: { readonly readMs: number }) {
    this.#client = client;
    this.#arrival = arrival;
    this.#recorder = client.host.commandSeries.recorder;
  }

  onCommands(bytes: Uint8Array, at: number, end: number): void {
    const { hotKeys, monitor } = this.#recorder;
    const weight = hotKeys.weigh(end - at, this.#arrival.readMs);
    const isMonitored = monitor.hasViewers();
    if (weight > 0 || isMonitored)
      this.#parse(asBuffer(bytes.subarray(at, end)), weight, isMonitored);
  }

  #parse(bytes: Buffer, weight: number, isMonitored: boolean): void {
    const { session, label, socket } = this.#client;
    // A client without a login must not fill the diagnostics with keys of its choice.
    if (session.principal === UNAUTHENTICATED) return;
    const from =
      isMonitored && ({ protocol: 'resp', label: `${label}:${socket.remotePort}` } as const);
    const reader = new ArgumentReader();
    for (let at = 0; at < bytes.length; ) {
      const { count } = reader.reset(bytes, at, bytes.length);
      // A command without keys is drawn too, so that a flood of them lowers the rate of parsing.
      const isPicked = weight > 0 && this.#recorder.hotKeys.picks();
      const wanted = isPicked || isMonitored ? MAX_ARGUMENTS : 0;
      const args: Buffer[] = [];
      for (let n = 0; n < count && reader.next(); n++)
        if (n < wanted) args.push(bytes.subarray(reader.at, reader.end));
      if (args.length > 0) this.#sample(args, count, isPicked ? weight : 0, from);
      // An empty or null array is one line.
      at = count > 0 ? reader.end + 2 : bytes.indexOf(LINE_FEED, at) + 1 || bytes.length;
    }
  }

  #sample(args: Arguments, count: number, weight: number, from: MonitoredClient | false): void {
    const { hotKeys, monitor } = this.#recorder;
    const { database } = this.#client;
    const row = keyspaceCommandOf(args);
    const keys = row && fitsArity(row, count) ? keysOf(row.keys, args) : [];
    for (const key of weight > 0 ? keys : [])
      if (key?.length) hotKeys.add(sampledName(database, key), row?.category === 'write', weight);
    if (!from) return;
    monitor.offer(from, {
      command: firstWordOf(args[0] as Buffer),
      database,
      keys,
      args: args.slice(1),
      argumentCount: count - 1,
      hasOnlyOwnData: row !== undefined && !mayNameOtherKeys(row) && args.length === count,
    });
  }
}
