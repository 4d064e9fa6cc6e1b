/**
 * Changes the settings of this node and of its peers. Each node validates, applies and audits a
 * change by itself, and saves it if it has a data directory. See docs/reference/cli.md.
 *
 * In the cluster's metadata, a change would need a majority, which may be missing just when the
 * change is needed. Rewriting the file fails on a read-only mount, and the next deployment undoes
 * it. Two-phase commit would make refusals atomic, but not failures.
 *
 * Only two settings spread by themselves: `quota`, because a node without it would evict keys that
 * its peers protect, and `notify-keyspace-events`, which libraries set once, on one node.
 */
import { messageOf } from '../base/errors.js';
import { ignore } from '../base/ignore.js';
import type { Logger } from '../base/logger.js';
import { withResolvers } from '../base/promises.js';
import type { Timer, Timers } from '../base/timers.js';
import type { Config } from '../config/config.js';
import { lettersOf } from '../config/keyspaceEvents.js';
import { checkGrowth } from '../config/processBudget.js';
import {
  parseChange,
  parseSettingName,
  RunningSettings,
  type SettingsChange,
} from '../config/runningSettings.js';
import { badRequest } from '../protocol/badRequest.js';
import { StatusError } from '../protocol/errors.js';
import type { SettingsOutcome } from '../protocol/http/diagnostics.js';
import { STATUS } from '../protocol/status.js';
import { type AuditEvent, type Origin, UNKNOWN_ORIGIN } from '../security/audit.js';
import type { ClusterView } from '../topology/view.js';
import { parseRequest, RefusedChange } from './operations.js';
import type { PeerMethods, PeerRpc } from './peerMethods.js';
import { SettingsRequest } from './requestSchemas.js';

export interface SettingsAdminDeps {
  readonly config: Config;
  /** See `Store.maxMemoryBytes`. */
  readonly maxMemoryBytes: number;
  readonly view: ClusterView;
  readonly timers: Timers;
  readonly log: Logger;
  readonly writeAudit: (event: AuditEvent) => void;
  /** Resolves once all threads follow `next`. If it rejects, nothing has changed. */
  readonly apply: (next: RunningSettings, previous: RunningSettings) => Promise<void>;
  /** Resolves once a restart would keep these values. A node without a data directory has none. */
  readonly save?: ((values: Readonly<Record<string, string>>) => Promise<void>) | undefined;
}

type NodeOutcome = SettingsOutcome['nodes'][number];
type ChangeResult = PeerMethods['changeSettings']['result'];
type SettingsRpc = Pick<PeerRpc, 'serve' | 'call'>;

const EVENTS = 'notify-keyspace-events';
/** A link may come up later than gossip reports its peer. */
const COMPARE_RETRY_MS = 1_000;
/** A peer syncs its disk before it responds. The command line waits for 5 s. */
const CHANGE_TIMEOUT_MS = 4_000;
const EXPECTED = 'expected {"settings": {NAME: VALUE, …}}, and optionally "node"';

/** Throws `StatusError` for a request that no node would accept. */
function parseSettingsRequest(body: unknown) {
  const request = parseRequest(SettingsRequest, body, EXPECTED);
  try {
    parseChange(request.settings);
  } catch (error) {
    throw badRequest(messageOf(error));
  }
  return request;
}

/** Whether `theirs` has all of `own`, and more. */
function isSuperset(theirs: readonly string[], own: readonly string[]): boolean {
  return own.every((it) => theirs.includes(it)) && theirs.some((it) => !own.includes(it));
}

/** The databases of a value of `quota`. */
const databasesOf = (quota = ''): string[] => quota.match(/\d+(?==)/g) ?? [];

/** Runs on the main thread. */
export class SettingsAdmin {
  readonly #deps: SettingsAdminDeps;
  #current: RunningSettings;
  #rpc: SettingsRpc | undefined;
  /** The peers whose settings have been compared with this node's, or are being. */
  readonly #compared = new Set<string>();
  /** The settings that have changed since the start. No peer's value replaces theirs. */
  readonly #changed = new Set<string>();
  #retry: Timer | undefined;
  readonly #started = withResolvers<void>();
  /** Updates run one at a time, and only after `start`. */
  #queue: Promise<unknown> = this.#started.promise;

  constructor(deps: SettingsAdminDeps) {
    this.#deps = deps;
    this.#current = new RunningSettings(deps.config, deps.maxMemoryBytes);
  }

  get current(): RunningSettings {
    return this.#current;
  }

  /** Call once all parts of the node exist. A standalone node has no `rpc`. */
  start(rpc: SettingsRpc | undefined): void {
    this.#rpc = rpc;
    rpc?.serve('changeSettings', ({ change, origin }) => this.#changeHere(change, origin));
    rpc?.serve('unsavedSettings', () => ({
      ...this.#current.unconfigured,
      ...this.#runTimeEvents,
    }));
    this.#warnOfOverrides();
    this.#started.resolve();
    const compare = (): void => this.#compareWithPeers();
    this.#deps.view.onTopology(compare);
    this.#deps.view.onLiveness(compare);
    compare();
  }

  stop(): void {
    this.#retry?.cancel();
    this.#rpc = undefined;
  }

  /** A node that has restarted or joined lacks the changes that were made for all nodes. */
  #compareWithPeers(): void {
    if (this.#rpc === undefined) return;
    for (const id of this.#deps.view.livePeerIds)
      if (!this.#compared.has(id)) void this.#compareWith(id);
  }

  async #compareWith(peer: string): Promise<void> {
    this.#compared.add(peer);
    const unsaved = await this.#rpc?.call(peer, 'unsavedSettings', null);
    if (unsaved === undefined) {
      this.#compared.delete(peer);
      this.#retry?.cancel();
      this.#retry = this.#deps.timers
        .after(COMPARE_RETRY_MS, () => this.#compareWithPeers())
        .unref();
      return;
    }
    if (unsaved.quota) await this.#adoptQuota(peer, unsaved.quota);
    // Its keys would have no events, and the client that has asked for them will not ask again.
    if (unsaved[EVENTS] !== undefined && this.#lacksEvents(unsaved[EVENTS]))
      await this.#changeHere({ [EVENTS]: unsaved[EVENTS] }, UNKNOWN_ORIGIN);
    const lacking = this.#current
      .describe()
      .filter(({ name, value }) => (unsaved[name] ?? value) !== value)
      .map(({ name }) => [name, unsaved[name]]);
    if (lacking.length === 0) return;
    this.#deps.log.warn(
      { peer, settings: Object.fromEntries(lacking) },
      'a peer has settings from run time that this node lacks; repeat orlop config set',
    );
  }

  get #runTimeEvents(): Record<string, string> | undefined {
    const { settings, keyspaceEvents } = this.#current.config;
    const isSet = settings.some(({ name, origin }) => name === EVENTS && origin.kind === 'runtime');
    return isSet ? { [EVENTS]: keyspaceEvents } : undefined;
  }

  /** A saved value is out of date if the peer's was extended while this node was down. */
  #lacksEvents(theirs: string): boolean {
    const own = this.#runTimeEvents?.[EVENTS];
    if (own === undefined) return true;
    return !this.#changed.has(EVENTS) && isSuperset(lettersOf(theirs), lettersOf(own));
  }

  /** Without a quota for a database, this node would evict the keys that its peers protect. */
  async #adoptQuota(peer: string, quota: string): Promise<void> {
    const own = this.#current.overrides.quota;
    if (this.#current.configured.quotas || (own && this.#changed.has('quota'))) return;
    if (!isSuperset(databasesOf(quota), databasesOf(own))) return;
    const { refusal } = await this.#changeHere({ quota }, UNKNOWN_ORIGIN);
    if (!refusal) this.#deps.log.info({ peer, quota }, 'adopted the run-time quotas of a peer');
  }

  /** Rejects with `StatusError` if the request is invalid, or if every node refuses it. */
  async change(body: unknown, origin: Origin): Promise<SettingsOutcome> {
    const { settings, node } = parseSettingsRequest(body);
    const { name, peerIds } = this.#deps.view;
    const all = [name, ...peerIds].sort();
    if (node !== undefined && !all.includes(node))
      throw new StatusError(STATUS.NOT_FOUND, `${node} is not a member`);
    const ids = node === undefined ? all : [node];
    const nodes = await Promise.all(ids.map((id) => this.#changeOn(id, settings, origin)));
    if (nodes.some(({ outcome }) => outcome !== 'refused')) return { nodes };
    throw new RefusedChange([...new Set(nodes.map(({ reason }) => reason))].join('; '));
  }

  async #changeOn(node: string, change: SettingsChange, origin: Origin): Promise<NodeOutcome> {
    const isSelf = node === this.#deps.view.name;
    if (!isSelf && !this.#deps.view.isAlive(node))
      return { node, outcome: 'down', reason: 'the node is down, and was not asked' };
    const response = isSelf
      ? await this.#changeHere(change, origin)
      : await this.#rpc?.call(node, 'changeSettings', { change, origin }, CHANGE_TIMEOUT_MS);
    if (response === undefined)
      return { node, outcome: 'unknown', reason: 'the node did not respond, and may have changed' };
    const { refusal, isSaved: saved = false, shortfall } = response;
    if (refusal) return { node, outcome: 'refused', reason: refusal };
    if (shortfall) return { node, outcome: 'partial', reason: shortfall, saved };
    return { node, outcome: 'changed', saved };
  }

  async #changeHere(change: SettingsChange, origin: Origin): Promise<ChangeResult> {
    try {
      await this.#update('apply_config', origin, (current) => current.withChange(change));
      const names = Object.keys(change).map(parseSettingName);
      for (const name of names) this.#changed.add(name);
      const isSaved = names.every((name) => this.#current.survivesRestart(name));
      const shortfall = names.includes('memory') && this.#current.shortfall;
      return { refusal: '', isSaved, ...(shortfall && { shortfall }) };
    } catch (error) {
      return { refusal: messageOf(error) };
    }
  }

  /** Applies the dynamic settings of a new configuration, and logs the outcome. Never rejects. */
  async reload(load: () => Config): Promise<void> {
    const { log } = this.#deps;
    let settings: Record<string, string>;
    try {
      settings = await this.#update('reload_config', UNKNOWN_ORIGIN, (it) =>
        it.withReloaded(load()),
      );
    } catch (error) {
      log.error({ reason: messageOf(error) }, 'configuration not reloaded; nothing has changed');
      return;
    }
    const pending = this.#current
      .describe()
      .filter((it) => !it.dynamic && it.after_restart !== undefined)
      .map(({ name }) => name);
    if (this.#current.shortfall !== undefined) pending.push('memory');
    if (pending.length > 0) log.warn({ settings: pending }, 'changed settings need a restart');
    this.#warnOfOverrides();
    log.info({ settings }, 'configuration reloaded');
  }

  /** Whoever has edited the configuration would otherwise not learn why that has no effect. */
  #warnOfOverrides(): void {
    const settings = this.#current
      .describe()
      .filter(({ value, configured = value }) => configured !== value)
      .map(({ name }) => name);
    if (settings.length > 0)
      this.#deps.log.warn({ settings }, 'settings that were set at run time keep their values');
  }

  /** A failure leaves the change in effect, because a full disk may be the reason for it. */
  async #save(): Promise<void> {
    const { save, log } = this.#deps;
    if (save === undefined || this.#current.isSaved) return;
    try {
      await save(this.#current.overrides);
      this.#current = this.#current.asSaved();
    } catch (error) {
      log.error({ reason: messageOf(error) }, 'settings not saved; a restart undoes their change');
    }
  }

  /** Resolves to the settings that have changed. */
  #update(
    action: string,
    { user, address, key_id }: Origin,
    compute: (current: RunningSettings) => RunningSettings,
  ): Promise<Record<string, string>> {
    const { apply, writeAudit } = this.#deps;
    const event = { event: 'admin', action, user, address, key_id } as const;
    const done = this.#queue.then(async () => {
      const previous = this.#current;
      try {
        const next = compute(previous);
        const { requested, configured } = previous;
        checkGrowth(next.requested, Math.max(requested.memoryBytes, configured.memoryBytes));
        await apply(next, previous);
        this.#current = next;
        const settings = next.changesSince(previous);
        writeAudit({ ...event, outcome: 'succeeded', settings });
        await this.#save();
        return settings;
      } catch (error) {
        writeAudit({ ...event, outcome: 'failed' });
        throw error;
      }
    });
    this.#queue = done.catch(ignore);
    return done;
  }
}
