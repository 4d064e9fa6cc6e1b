/**
 * Decides which commands of a connection the core may run straight from its input. All others are
 * only parsed, and become CALLs, which pass every stage of the pipeline.
 */
import { isInMask, storedKey } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import type { Router } from '../../pipeline/router.js';
import { type Confirm, DIRECT } from '../../pipeline/stage.js';
import { STATUS } from '../../protocol/status.js';
import type { CallLimits } from '../../security/callLimits.js';
import { ClientPrincipal, userOf } from '../../security/clientPrincipal.js';
import { CLIENT, UNAUTHENTICATED } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import type { Engine, Routes } from '../engine/engine.js';
import { constants } from '../engine/tableCore.js';
import { CORE_UNITS, MODE, OUTCOME, W, WORK_SLICE, type Workspace } from '../engine/workspace.js';
import type { ServeOptions } from './commandInput.js';
import { type ConnectionState, mayBlock } from './connectionState.js';
import { DirectCall } from './directCall.js';
import { statusErrorText } from './errorReplies.js';
import { type ParsedCommand, type Routed, SEVERAL_SLOTS } from './parsedCommand.js';
import type { Withheld } from './replyQueue.js';
import type { SessionOwner } from './respSession.js';

/** Direct calls count in the fair queue whenever they have done as much work together. */
const CHARGED_WORK = WORK_SLICE / CORE_UNITS;
const SLOT = constants('SLOT_', ['KNOWN', 'RELAYED']);

type Client = ConnectionState & Pick<SessionOwner, 'onProgress' | 'destroy'>;

const modeOf = (access: number): number =>
  (access & DIRECT.reads ? MODE.READS : 0) | (access & DIRECT.writes ? MODE.WRITES : 0);

function mayLackCopiesOfZone({ placement, selfIndex }: ClusterView): boolean {
  const { members = [], copies = 0 } = placement ?? {};
  return copies < members.length && Boolean(members[selfIndex]?.zone);
}

export class DirectAccess implements ServeOptions {
  mode = 0;
  limits: CallLimits | undefined;
  work = 0;
  nowMs = 0;
  readonly #client: Client;
  readonly #engine: Engine;
  readonly #router: Router;
  /** `DIRECT` bits: what the pipeline allows. */
  #access = 0;
  #uncharged = 0;
  /** Whether the client's state allows it. */
  #isDirect = false;
  /** Runs the scripts until the client's state may have changed. */
  #scripts: DirectCall | undefined;
  /** The routes under which commands were split, and whether their parts have outlasted them. */
  #generation: number | undefined;
  #hasOldParts = false;
  /** The core may have written since `begin`. */
  #hasWritten = false;
  /** The durable databases that it may have written to, and the output that waits for each. */
  readonly #unconfirmed: { readonly database: number; readonly output: Withheld }[] = [];

  constructor(client: Client, engine: Engine) {
    this.#client = client;
    this.#engine = engine;
    this.#router = client.host.thread.pipeline.router;
  }

  /** Whether commands could all run directly once the session's earlier requests have run. */
  get awaitsRequests(): boolean {
    const { session, replies } = this.#client;
    if (this.#hasOldParts) return true;
    if (session.shouldDrain && replies.length > 0) return true;
    return this.#access === DIRECT.all && session.hasUnexecutedFrames;
  }

  /** The routes by which the core sorts commands by peer, unless reads go to other peers. */
  get routes(): Routes | undefined {
    return (this.mode & MODE.ZONE_READS) === 0 ? this.#engine.routes : undefined;
  }

  get mayReadParts(): boolean {
    return (this.mode & (MODE.SPLITS | MODE.LOCAL_READS)) === MODE.SPLITS;
  }

  /** Starts a run of commands. The session has no requests that are not submitted. */
  begin(): void {
    const { pipeline, clock, view } = this.#client.host.thread;
    this.nowMs = this.#client.host.reads.nowMs ?? clock.nowMs();
    this.#updateLocalReads();
    this.#access = pipeline.directAccess(this.#client.session, this.nowMs);
    this.#engine.setUnsharded(view.unsharded);
    const { routeGeneration } = this.#router;
    this.#engine.setRoutes(routeGeneration);
    const { session, host } = this.#client;
    if (session.keysInParts === 0) this.#generation = routeGeneration;
    const isCurrent = this.#generation === routeGeneration && host.hasPeers;
    this.#hasOldParts = session.keysInParts > 0 && !(isCurrent && this.#access === DIRECT.all);
    this.work = WORK_SLICE;
    this.#uncharged = 0;
  }

  /** Wakes those who follow the writes, and ends the run of commands. */
  end(): void {
    this.suspend();
    if (!this.#hasWritten) return;
    this.#hasWritten = false;
    const { host, session } = this.#client;
    const { pipeline } = host.thread;
    pipeline.onDirectWrites();
    for (let it = this.#unconfirmed.pop(); it !== undefined; it = this.#unconfirmed.pop())
      pipeline.confirmDirect(session, it.database, this.#releaser(it.output));
  }

  /** Must precede the replies of commands that may have written. */
  onWritten(): void {
    const { database, host, replies } = this.#client;
    this.#hasWritten = true;
    replies.beforeSend = this.#handOver;
    if (!host.thread.pipeline.needsConfirmation(database)) return;
    if (this.#unconfirmed.some((it) => it.database === database)) return;
    this.#unconfirmed.push({ database, output: replies.withhold() });
  }

  /** The first connection of a batch that sends its replies hands over the writes of all. */
  readonly #handOver = (): void => {
    const { host, replies } = this.#client;
    const { pipeline } = host.thread;
    if (!pipeline.handOver()) pipeline.whenHandedOver(this.#releaser(replies.withhold()));
  };

  /** As in Redis, a disk's failure is an error reply, and any other unknown outcome a close. */
  #releaser(output: Withheld): Confirm {
    const client = this.#client;
    const { recorder } = client.replies;
    const { latest, readMs } = recorder;
    return (status, waitedFor) => {
      recorder.onConfirmed(latest, readMs, waitedFor);
      if (status === STATUS.DISK_FULL || status === STATUS.DISK_FAILED)
        client.replies.fail(output, statusErrorText(status));
      else if (status !== STATUS.OK) return client.destroy();
      client.replies.confirm(output);
      client.onProgress();
    };
  }

  /** A request has been added that may run on this node. Later commands must not overtake it. */
  suspend(): void {
    this.#access = 0;
    this.#scripts = undefined;
  }

  /** Must follow `begin`, and every command that the host has started. */
  update(): void {
    const client = this.#client;
    const { session, transaction } = client;
    const { principal } = session;
    const { view } = client.host.thread;
    if (isInMask(this.#router.indirectDatabases, client.database)) this.suspend();
    const isQueuing = transaction.queued !== undefined;
    const isNew = transaction.watched === undefined && !transaction.hasErrors;
    const hasRole = principal instanceof ClientPrincipal;
    const isPermitted = hasRole
      ? !principal.hasRateLimit && principal.privileges.permitsCalls
      : (CLIENT.permissions & ~principal.permissions) === 0;
    const isPlain =
      client.redirect?.mayAnnounce() !== true &&
      client.subscriptionCount === 0 &&
      client.tracking === undefined;
    this.#isDirect = isPermitted && isPlain && !session.hasUnexecutedFrames;
    const needsHost = isQueuing || transaction.hasAbsentKeys || client.replies.skipsNext;
    const isServed = this.#isDirect && !needsHost;
    this.#scripts = undefined;
    // Only `begin` has the pipeline prepare local reads, so they do not start here.
    if (session.mayReadLocally) this.#updateLocalReads();
    const readsCopies = session.mayReadLocally && !isInMask(view.durable, client.database);
    this.limits = hasRole ? principal.callLimits : undefined;
    this.mode =
      client.database |
      (isServed ? modeOf(this.#access) : 0) |
      (isServed && this.#access === DIRECT.all ? MODE.SCRIPTS | (isNew ? MODE.MULTI : 0) : 0) |
      (readsCopies ? MODE.LOCAL_READS : 0) |
      (isServed && client.host.hasPeers ? this.#forwardingMode() : 0) |
      (client.version === 3 ? MODE.RESP3 : 0) |
      (isQueuing || client.host.hasPeers ? MODE.CLUSTER : 0) |
      (hasRole ? MODE.LIMITS : 0) |
      (mayBlock(client) ? MODE.BLOCKS : 0) |
      (principal === UNAUTHENTICATED ? MODE.ANONYMOUS : 0);
  }

  #updateLocalReads(): void {
    const { session } = this.#client;
    session.mayReadLocally = session.prefersLocalReads && session.mayReadCopies;
  }

  mayReadCopy(slot: number): boolean {
    return this.#router.hasCurrentCopy(slot) && !this.#client.session.isWriting(slot);
  }

  hasScript({ input, inputView }: Workspace, isSha: boolean, at: number, end: number): boolean {
    return this.#client.host.scripts.copies.find(isSha, input, at, end, inputView) !== undefined;
  }

  /** A cluster client sends each command to its node, and a durable write is confirmed by slot. */
  #forwardingMode(): number {
    const { redirect, database, host, session } = this.#client;
    const { view, limits, pipeline } = host.thread;
    if (redirect !== undefined || this.#access !== DIRECT.all) return 0;
    if (isInMask(view.durable, database) || pipeline.needsConfirmation(database))
      return MODE.FORWARDS;
    return (
      MODE.FORWARDS |
      MODE.SPLITS |
      (limits.respCrossSlot === 'refuse' ? 0 : MODE.SPLITS_MSET) |
      (session.mayReadLocally && mayLackCopiesOfZone(view) ? MODE.ZONE_READS : 0)
    );
  }

  /** A transaction needs the inboxes for its commands. */
  #isFree(): boolean {
    const { pipeline, lane } = this.#client.host.thread;
    return lane.queuedBytes === 0 && pipeline.turns.isFree;
  }

  serveScript(workspace: Workspace, slot: number, replyAt: number): number {
    if (!this.#isFree()) return OUTCOME.NOT_NOW;
    this.#scripts ??= new DirectCall(this.#client);
    return this.#scripts.serve(workspace, slot, replyAt);
  }

  mayCall(key: Routed | undefined): boolean {
    if (this.#access !== DIRECT.all || !this.#isDirect || !this.#isFree()) return false;
    if (!this.#client.host.hasPeers) return true;
    if (key === undefined || key.slot < 0) return false;
    const { bytes } = this.#engine.current;
    if (bytes[W.SLOTS + key.slot] === 0) this.#learnSlot(key);
    return bytes[W.SLOTS + key.slot] === (SLOT.KNOWN | modeOf(DIRECT.all));
  }

  onCalled(units: number): void {
    this.onWritten();
    this.#uncharged += units;
    if (this.#uncharged < CHARGED_WORK) return;
    const { session, host } = this.#client;
    const { pipeline, clock } = host.thread;
    // A batch of scripts must not keep the lane pinned for longer than a single one does.
    this.#engine.pause();
    pipeline.turns.charge(userOf(session.principal), session, this.#uncharged / 1000);
    this.#uncharged = 0;
    this.nowMs = clock.nowMs();
  }

  /** Tells the core what may run here in the slots of a command. */
  learnSlots(command: ParsedCommand): void {
    if (command.slot !== SEVERAL_SLOTS) {
      this.#learnSlot(command);
      return;
    }
    const { bytes } = command;
    const hasValues = command.command?.grows === true;
    for (const reader = command.read(); reader.next(); hasValues && reader.next()) {
      const { at: keyAt, end: keyEnd } = reader;
      const slot = slotOfName(bytes, keyAt, keyEnd);
      if (keyEnd > keyAt && this.#engine.current.bytes[W.SLOTS + slot] === 0)
        this.#learnSlot({ bytes, keyAt, keyEnd, slot });
    }
  }

  #learnSlot({ bytes, keyAt, keyEnd, slot }: Omit<Routed, 'count'>): void {
    const { session, database } = this.#client;
    const key = storedKey(database, bytes.subarray(keyAt, keyEnd));
    const access = this.#router.directAccessTo(session, key);
    // Each unknown slot stops `serve`, and every change of the routes makes all of them unknown.
    const [from, to] = this.#router.slotsAround(slot);
    const isRelayed = typeof access === 'object';
    const byte = isRelayed ? SLOT.RELAYED : SLOT.KNOWN | modeOf(access);
    this.#engine.current.bytes.fill(byte, W.SLOTS + from, W.SLOTS + to);
    if (isRelayed) this.#engine.setPeerOfSlots(from, to, access);
  }
}
