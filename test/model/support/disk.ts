import { encodeTierRequest } from '../../../src/persistence/tier/locationFrame.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { OP_DROP_STUB, OP_LOCATE, OP_PROMOTE } from '../../../src/protocol/wire.js';
import type { StoreLane } from '../../../src/store/lane.js';
import { type PendingRead, takePendingReads } from '../../../src/store/pendingReads.js';
import { ALL_PERMISSIONS, type Message, type Rig } from '../../support/rig.js';
import { FLAG, OP, RESPONSE } from '../../support/wire.js';

/** Connection id of the tier's internal frames. Their responses are discarded. */
export const TIER_CONNECTION = 0x7fff;

/** With faults enabled, each step loses one in this many values and moves another. */
const FAULT_ONE_IN = 48;

interface DiskRecord {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly value: Uint8Array;
}

/**
 * In-memory fake of the disk tier: stores the values that the feeds publish, reports their
 * locations to the store, and serves pending reads. With faults enabled it also moves and loses
 * values.
 */
export class Disk {
  readonly #minBytes: number;
  readonly #faulty: boolean;
  readonly #records = new Map<number, DiskRecord>();
  #next = 8;
  #steps = 0;
  /**
   * Ids of the last frame's reads that were retried because their value was no longer at its
   * location. They may observe later writes of that frame.
   */
  readonly retried = new Set<number>();
  found = 0;
  lost = 0;
  blocked = 0;

  constructor(minBytes: number, faulty = false) {
    this.#minBytes = minBytes;
    this.#faulty = faulty;
  }

  /** Stores the values that the lanes have published and sends their locations to the store. */
  write(rig: Rig): void {
    rig.store.expectLocations(true);
    const frame = new FrameWriter();
    for (let lane = 0; lane < rig.store.lanes; lane++) {
      for (const feed of rig.store.openFeeds(lane)) {
        while (feed.next()) {
          if (feed.kind !== 'put' || feed.valueLength < this.#minBytes) continue;
          const [key, value] = [feed.key().slice(), feed.value().slice()];
          const record = { key, version: feed.version(), value };
          encodeTierRequest(frame, OP_LOCATE, record, { file: 3, offset: this.#put(record) });
        }
        feed.release();
      }
    }
    if (this.#faulty) this.#injectFaults(frame);
    this.#push(rig, frame);
  }

  #put(record: DiskRecord): number {
    const offset = this.#next;
    this.#next += 8;
    this.#records.set(offset, record);
    return offset;
  }

  /** Loses some values and moves others. */
  #injectFaults(frame: FrameWriter): void {
    const step = this.#steps++;
    let n = 0;
    for (const [offset, record] of [...this.#records]) {
      const phase = (n++ + step) % FAULT_ONE_IN;
      if (phase > 1) continue;
      this.#records.delete(offset);
      if (phase === 1)
        encodeTierRequest(frame, OP_LOCATE, record, { file: 3, offset: this.#put(record) });
    }
  }

  #push(rig: Rig, frame: FrameWriter): void {
    if (frame.at === 0) return;
    if (!rig.lane.push(TIER_CONNECTION, ALL_PERMISSIONS, rig.nowMs, frame.frame())) {
      throw new Error('the location frame does not fit into the inbox');
    }
    frame.clear();
  }

  /**
   * Serves the pending reads of the last `execute` and promotes their values. The caller must have
   * drained the outbox.
   */
  serve(rig: Rig, reads: readonly PendingRead[], done: boolean, messages: Message[]): void {
    const rest = done ? [] : rig.lane.takeUnexecuted(rig.nowMs);
    const frame = new FrameWriter();
    const retries: PendingRead[] = [];
    if (reads.some(({ file }) => file === 0)) this.write(rig);
    for (const read of reads) {
      const record = this.#recordOf(read);
      if (read.blocking) this.blocked++;
      if (record === undefined) {
        this.lost++;
        encodeTierRequest(
          frame,
          OP_DROP_STUB,
          { key: keyOf(read.request), version: read.version },
          read,
        );
        if (!read.blocking) {
          this.retried.add(idOf(read.request));
          retries.push(read);
        }
        continue;
      }
      this.found++;
      encodeTierRequest(frame, OP_PROMOTE, record, read, record.value);
      if (!read.blocking) messages.push(responseTo(read, record.value, rig.nowMs));
    }
    this.#push(rig, frame);
    const parts = [
      ...retries.map(({ connection, request: bytes }) => ({ connection, bytes })),
      ...rest,
    ];
    for (const { connection, bytes } of parts)
      rig.lane.push(connection, rig.permissions, rig.nowMs, bytes);
  }

  #recordOf({ offset, version, request, length }: PendingRead): DiskRecord | undefined {
    const record = this.#records.get(offset);
    if (record === undefined || record.version !== version || record.value.length !== length)
      return undefined;
    return Buffer.compare(record.key, keyOf(request)) === 0 ? record : undefined;
  }
}

/** Takes the pending reads of a lane's last `execute`. */
export function pendingReadsOf(lane: StoreLane): PendingRead[] {
  return lane.arenaLanes.flatMap((part) => takePendingReads(part));
}

function idOf(request: Uint8Array): number {
  return new DataView(request.buffer, request.byteOffset).getUint32(4, true);
}

function keyOf(request: Uint8Array): Uint8Array {
  const view = new DataView(request.buffer, request.byteOffset, request.length);
  const flags = view.getUint16(12, true) & 0xff;
  const fields = flags.toString(2).replaceAll('0', '').length;
  return request.subarray(20 + fields * 8, 20 + fields * 8 + view.getUint16(14, true));
}

function responseTo(read: PendingRead, value: Uint8Array, nowMs: number): Message {
  const view = new DataView(read.request.buffer);
  const meta = (view.getUint16(12, true) & FLAG.WITH_META) !== 0;
  const timed = meta && read.expiryMs !== 0;
  const fields = (meta ? 8 : 0) + (timed ? 8 : 0);
  const bytes = new Uint8Array(12 + fields + value.length);
  const response = new DataView(bytes.buffer);
  const flags = RESPONSE.HAS_VALUE | (meta ? RESPONSE.VERSION : 0) | (timed ? RESPONSE.TTL : 0);
  response.setUint32(0, bytes.length, true);
  response.setUint32(4, view.getUint32(4, true), true);
  response.setUint32(8, (flags << 8) | (read.kind << 16) | (OP.GET << 24), true);
  if (meta) response.setBigUint64(12, read.itemVersion, true);
  if (timed) response.setBigUint64(20, BigInt(read.expiryMs - nowMs), true);
  bytes.set(value, 12 + fields);
  return { connection: read.connection, closeCode: 0, bytes };
}
