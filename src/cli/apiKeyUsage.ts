/** What the nodes of a cluster know of the use of API keys, for `orlop user`. */
import { formatDuration } from '../base/durations.js';
import { combineKeyUses } from '../protocol/http/apiKeyUses.js';
import type { ApiKeyUse, ByNode, Diagnostics } from '../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../protocol/http/httpRoutes.js';
import type { ClientShell } from './connectionFlags.js';
import { fetchFromAnyNode } from './nodeHttp.js';

type Report = ByNode<Diagnostics['apikeys']>;

export class ApiKeyUsage {
  readonly report: Report;
  readonly #uses: ReadonlyMap<string, ApiKeyUse>;

  /** Undefined if no cluster is named. The default address may be that of an unrelated node. */
  static async fetch(shell: ClientShell): Promise<ApiKeyUsage | undefined> {
    if (!(shell.flags.url ?? shell.environment.ORLOP_URL)) return undefined;
    return new ApiKeyUsage(await fetchFromAnyNode(ROUTE_BY_ID.getApiKeys.path, shell));
  }

  constructor(report: Report) {
    this.report = report;
    this.#uses = new Map(combineKeyUses(report.nodes).map((use) => [use.id, use]));
  }

  /** Undefined if the key is in the users file of no node. */
  of(id: string): ApiKeyUse | undefined {
    const isCut = this.report.nodes.some(({ total, keys }) => total > keys.length);
    return this.#uses.get(id) ?? (isCut ? { id, last_used_ms: null, connections: 0 } : undefined);
  }

  /** The clocks of the nodes may differ a little. */
  #ageOf(timeMs: number): number {
    return Math.max(0, this.report.now_ms - timeMs);
  }

  #formatAge(timeMs: number): string {
    return formatDuration(Math.max(1, Math.round(this.#ageOf(timeMs) / 1000)) * 1000);
  }

  describe(id: string): string {
    const use = this.of(id);
    if (use === undefined) return 'is not in the users file of any node';
    const { connections, last_used_ms: lastMs } = use;
    if (connections > 0) return `has ${connections} open connection${connections > 1 ? 's' : ''}`;
    if (lastMs !== null) return `was used ${this.#formatAge(lastMs)} ago`;
    const sinceMs = Math.max(...this.report.nodes.map(({ since_ms }) => since_ms));
    return `was not used in the last ${this.#formatAge(sinceMs)}`;
  }

  /** Undefined only if every node can tell that the key has been unused for `quietMs`. */
  objectionTo(id: string, quietMs: number): string | undefined {
    const { nodes, unreachable } = this.report;
    const use = this.of(id);
    const isRecent = (timeMs: number | null): boolean =>
      timeMs !== null && this.#ageOf(timeMs) < quietMs;
    if (use === undefined || use.connections > 0 || isRecent(use.last_used_ms))
      return this.describe(id);
    if (unreachable.length > 0) return `may be in use: no response from ${unreachable.join(', ')}`;
    const young = nodes.find(({ since_ms }) => isRecent(since_ms));
    if (young === undefined) return undefined;
    return `may be in use: ${young.node} knows only the last ${this.#formatAge(young.since_ms)}`;
  }
}
