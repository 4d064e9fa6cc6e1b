/**
 * Makes SCRIPT LOAD and SCRIPT FLUSH hold on all nodes. Each gets a time from a hybrid logical
 * clock, and a node keeps the scripts that were loaded after the latest flush that it knows of, so
 * changes may arrive in any order.
 *
 * A node tells its live peers of a change before it replies. Two nodes compare their lists when one
 * sees the other appear, and when such a message gets no response.
 *
 * The script of an EVAL stays on the client's node, until a master asks for it to run an EVALSHA.
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import type { AddedScript, ScriptRequest } from '../../pipeline/scriptCacheLink.js';
import type { ClusterView } from '../../topology/view.js';
import type { PeerRpc } from '../peerMethods.js';
import type { ScriptList } from './messages.js';
import type { NodeScripts } from './scriptCache.js';

export interface ClusterScriptsDeps {
  readonly scripts: NodeScripts;
  readonly view: Pick<ClusterView, 'self' | 'livePeerIds' | 'onTopology' | 'onLiveness'>;
  /** The other nodes that gossip knows. One that is no member, or counts as dead, forwards too. */
  readonly knownIds: () => readonly string[];
  readonly rpc: Pick<PeerRpc, 'call' | 'serve'>;
  readonly clock: Clock;
  readonly timers: Timers;
}

/**
 * Both fit a response of the gossip RPC, by which a node that is no member sends its scripts. JSON
 * needs up to six bytes for a character.
 */
const PART_LENGTH = 32 * 1024;
const PAGE_SCRIPTS = 100;
/** Clients load their scripts again when they reconnect, which is often while a peer is silent. */
const RELOAD_TIMEOUT_MS = 250;
/** Some clients load a script before each use. The peers hear of that only once in this time. */
const REPEAT_MS = 10_000;
const RETRY_MS = 1_000;

export class ClusterScripts {
  readonly #deps: ClusterScriptsDeps;
  #live: readonly string[] = [];
  /** The peers whose lists are to be fetched, and whether each must also fetch this node's. */
  readonly #due = new Map<string, boolean>();
  readonly #announced = new Map<string, Promise<void>>();
  #comparing: Promise<boolean> | undefined;
  #hasCompared = false;

  constructor(deps: ClusterScriptsDeps) {
    this.#deps = deps;
    const { rpc, view, scripts } = deps;
    rpc.serve('scriptsChanged', ({ from, ...list }) => this.#merge(from, list));
    rpc.serve('scriptPart', ({ sha, at }) => scripts.getForPeer(sha)?.slice(at, at + PART_LENGTH));
    rpc.serve('scriptList', ({ from, at, isMutual }) => {
      if (isMutual && at === 0) this.#compareWith(from, false);
      return { flushTime: scripts.flushTime, loaded: scripts.list(at, PAGE_SCRIPTS) };
    });
    view.onTopology(() => this.#onView());
    view.onLiveness(() => this.#onView());
    this.#onView();
  }

  /** Like `NodeScripts.handle`. */
  async handle(request: ScriptRequest): Promise<string | undefined> {
    const { scripts, clock } = this.#deps;
    const isKnown = 'sha' in request && scripts.get(request.sha) !== undefined;
    if (request.action === 'find' && !isKnown) return this.#find(request.user, request.sha);
    // A node that has just started must not deny a script that it is about to get.
    if (!this.#hasCompared && !isKnown) await this.#comparing;
    const result = scripts.handle(request, clock.nowMs());
    if (request.action === 'flush') await this.#announce([]);
    if (request.action === 'load' && this.#live.length > 0)
      await this.#announceLoad(request, isKnown);
    return result;
  }

  /** The first response wins, so a silent peer delays only a script that no other has. */
  async #find(user: string, sha: string): Promise<string | undefined> {
    const { scripts, knownIds, clock } = this.#deps;
    const { flushTime } = scripts;
    const ask = async (id: string) => (await this.#fetchSource(id, sha)) ?? Promise.reject();
    const source = await Promise.any(knownIds().map(ask)).catch(() => undefined);
    if (source !== undefined && scripts.flushTime === flushTime)
      scripts.handle({ action: 'remember', user, sha, source }, clock.nowMs());
    return source;
  }

  async #announceLoad({ user, sha }: AddedScript, isKnown: boolean): Promise<void> {
    const { scripts, timers } = this.#deps;
    const key = `${scripts.flushTime} ${sha} ${user}`;
    if (!this.#announced.has(key)) {
      const timeoutMs = isKnown ? RELOAD_TIMEOUT_MS : undefined;
      this.#announced.set(key, this.#announce([{ user, sha, time: scripts.time }], timeoutMs));
      timers.after(REPEAT_MS, () => this.#announced.delete(key)).unref();
    }
    await this.#announced.get(key);
  }

  async #announce(loaded: ScriptList['loaded'], timeoutMs?: number): Promise<void> {
    const { rpc, view, scripts } = this.#deps;
    const change = { from: view.self, flushTime: scripts.flushTime, loaded };
    const tell = async (id: string): Promise<void> => {
      if (!(await rpc.call(id, 'scriptsChanged', change, timeoutMs))) this.#compareWith(id, true);
    };
    await Promise.all(this.#live.map(tell));
  }

  #onView(): void {
    const before = this.#live;
    this.#live = this.#deps.view.livePeerIds;
    for (const id of this.#live) if (!before.includes(id)) this.#compareWith(id, true);
  }

  #compareWith(id: string, isMutual: boolean): void {
    if (!this.#live.includes(id)) return;
    this.#due.set(id, isMutual || this.#due.get(id) === true);
    if (this.#comparing === undefined) void this.#compareAll();
  }

  /** One peer at a time, so that each source is fetched once. */
  async #compareAll(): Promise<void> {
    for (const [id, isMutual] of this.#due) {
      this.#due.delete(id);
      this.#comparing = this.#fetchList(id, isMutual);
      if (await this.#comparing) this.#hasCompared = true;
      else this.#deps.timers.after(RETRY_MS, () => this.#compareWith(id, isMutual)).unref();
    }
    this.#comparing = undefined;
  }

  /** Resolves to false if the peer has failed to respond, like `#merge`. */
  async #fetchList(id: string, isMutual: boolean): Promise<boolean> {
    const { rpc, view } = this.#deps;
    for (let at = 0; ; at += PAGE_SCRIPTS) {
      const page = await rpc.call(id, 'scriptList', { from: view.self, at, isMutual });
      if (page === undefined || !(await this.#merge(id, page))) return false;
      if (page.loaded.length < PAGE_SCRIPTS) return true;
    }
  }

  async #merge(id: string, { flushTime, loaded }: ScriptList): Promise<boolean> {
    const { scripts } = this.#deps;
    scripts.flush(flushTime);
    for (const { user, sha, time } of loaded) {
      if (time <= scripts.flushTime) continue;
      const source = scripts.get(sha) ?? (await this.#fetchSource(id, sha));
      if (source === undefined) return false;
      scripts.load({ user, sha, source }, time);
    }
    return true;
  }

  async #fetchSource(id: string, sha: string): Promise<string | undefined> {
    for (let source = ''; ; ) {
      const part = await this.#deps.rpc.call(id, 'scriptPart', { sha, at: source.length });
      if (part === undefined) return undefined;
      source += part;
      if (part.length < PART_LENGTH) return source;
    }
  }
}
