/**
 * Decides which commands of a connection the core may run straight from its input. All others are
 * only parsed, and become CALLs, which pass every stage of the pipeline.
 */
import { SLOTS } from '../../base/slot.js';
import { DIRECT } from '../../pipeline/stage.js';
import type { Engine } from '../../redis/engine/engine.js';
import { constants } from '../../redis/engine/tableCore.js';
import { MODE, W } from '../../redis/engine/workspace.js';
import type { CallLimits } from '../../security/callLimits.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { CLIENT, UNAUTHENTICATED } from '../../security/principal.js';
import type { ServeOptions } from './commandInput.js';
import type { ConnectionState } from './connectionState.js';
import type { ParsedCommand } from './parsedCommand.js';

/** About a millisecond, in the core's units. Costlier commands wait for a fair turn. */
const WORK_PER_READ = 4000;
const SLOT = constants('SLOT_', ['KNOWN', 'RELAYED']);

/** The generation of the routes that an engine's bytes for the slots were filled from. */
const generations = new WeakMap<Engine, number>();

const modeOf = (access: number): number =>
  (access & DIRECT.reads ? MODE.READS : 0) | (access & DIRECT.writes ? MODE.WRITES : 0);

export class DirectAccess implements ServeOptions {
  mode = 0;
  limits: CallLimits | undefined;
  work = 0;
  nowMs = 0;
  readonly #client: ConnectionState;
  readonly #engine: Engine;
  /** `DIRECT` bits: what the pipeline allows. */
  #access = 0;
  #isSampling = false;

  constructor(client: ConnectionState, engine: Engine) {
    this.#client = client;
    this.#engine = engine;
  }

  /** Whether commands could all run directly once the session's earlier requests have run. */
  get awaitsRequests(): boolean {
    return this.#access === DIRECT.all && this.#client.session.hasUnexecutedFrames;
  }

  /** Starts a run of commands. The session has no requests that are not submitted. */
  begin(): void {
    const { pipeline, clock } = this.#client.host.thread;
    this.#access = pipeline.directAccess(this.#client.session);
    this.work = WORK_PER_READ;
    this.nowMs = clock.nowMs();
    this.#isSampling = false;
    const { routeGeneration } = pipeline;
    if (routeGeneration === undefined || generations.get(this.#engine) === routeGeneration) return;
    generations.set(this.#engine, routeGeneration);
    for (const { bytes } of this.#engine.workspaces) bytes.fill(0, W.SLOTS, W.SLOTS + SLOTS);
  }

  sample(): void {
    this.#isSampling = true;
  }

  /** A request has been added that may run on this node. Later commands must not overtake it. */
  suspend(): void {
    this.#access = 0;
  }

  /** Must follow `begin`, and every command that the host has started. */
  update(): void {
    const client = this.#client;
    const { session, transaction } = client;
    const { principal } = session;
    const isQueuing = transaction.queued !== undefined;
    const hasRole = principal instanceof ClientPrincipal;
    const isPermitted = hasRole
      ? !principal.hasRateLimit && principal.privileges.callRule === undefined
      : (CLIENT.permissions & ~principal.permissions) === 0;
    const isPlain =
      !isQueuing &&
      client.subscriptionCount === 0 &&
      client.tracking === undefined &&
      !client.replies.skipsNext &&
      client.redirect?.mayAnnounce() !== true;
    const isDirect = isPermitted && isPlain && !session.hasUnexecutedFrames;
    this.limits = hasRole ? principal.callLimits : undefined;
    this.mode =
      client.database |
      (isDirect ? modeOf(this.#access) : 0) |
      (client.version === 3 ? MODE.RESP3 : 0) |
      (isQueuing || client.host.hasPeers ? MODE.CLUSTER : 0) |
      (hasRole ? MODE.LIMITS : 0) |
      (principal === UNAUTHENTICATED ? MODE.ANONYMOUS : this.#isSampling ? MODE.SAMPLE : 0);
  }

  /** Tells the core what may run here in the slot of a command. */
  learnSlot({ bytes, keyAt, keyEnd, slot }: ParsedCommand): void {
    const { session, host } = this.#client;
    const access = host.thread.pipeline.directAccessTo(session, bytes.subarray(keyAt, keyEnd));
    const byte = access === DIRECT.relayed ? SLOT.RELAYED : SLOT.KNOWN | modeOf(access);
    this.#engine.current.bytes[W.SLOTS + slot] = byte;
  }
}
