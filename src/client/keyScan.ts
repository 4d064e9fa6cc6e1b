/** Lists the keys of a view. */
import type { Key, MatchOptions, ScanOptions } from '../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { CALL_OPTIONS, pingRequest, scanRequest } from '../protocol/requestBuilders.js';
import { literalPrefixOf, MAX_PATTERN_BYTES, matchesGlob } from '../protocol/resp/glob.js';
import { readOk, readScanPageViews } from '../protocol/results.js';
import { textBytes } from '../protocol/text.js';
import { OP_SYNC_EVICTIONS } from '../protocol/wire.js';
import { changePolicy } from './calls/call.js';
import type { CallOptions } from './options.js';
import type { Peer } from './routing/peer.js';
import { scanCluster } from './routing/scan.js';
import type { View } from './view.js';

export type KeyScanOptions = ScanOptions & MatchOptions & CallOptions;

const OPTIONS = optionNames<ScanOptions & MatchOptions>(
  { prefix: true, pageSize: true, match: true, everyCopy: true },
  CALL_OPTIONS,
);

/** A node may have to list all of its keys in a file before it responds. */
const SYNC_TIMEOUT_MS = 60_000;

function patternOf(match: string): Uint8Array {
  const pattern = typeof match === 'string' ? textBytes(match) : undefined;
  if (pattern !== undefined && pattern.length <= MAX_PATTERN_BYTES) return pattern;
  throw new InvalidArgumentError(`match must be a string of at most ${MAX_PATTERN_BYTES} bytes`);
}

/** A scan cannot list the keys that a node has evicted, so they must not return from its log. */
async function syncEvictions({ submitter }: View, peer: Peer, call: CallOptions): Promise<void> {
  const options = { ...call, timeoutMs: Math.max(call.timeoutMs ?? 0, SYNC_TIMEOUT_MS) };
  const policy = changePolicy(submitter.policy(call, true), { failFast: true });
  await submitter.submit({ id: 0, opcode: OP_SYNC_EVICTIONS }, readOk, options, policy, peer);
}

/** Yields pages of keys without the view's prefix. `flags` are added to each request. */
export async function* scanPages<K>(
  view: View,
  given: KeyScanOptions | undefined,
  convert: (name: Uint8Array) => K,
  flags = 0,
): AsyncGenerator<K[], void, undefined> {
  checkOptions(given, OPTIONS);
  const { match, prefix, pageSize, everyCopy = false, ...call } = given ?? {};
  const pattern = match === undefined ? undefined : patternOf(match);
  // The nodes filter by prefix only.
  const start: Key = prefix ?? literalPrefixOf(pattern);
  const options = { prefix: start.length === 0 ? view.prefix : view.key(start), pageSize };
  const { submitter } = view;
  const fetchPage = async (peer: Peer, cursor?: bigint, failFast = false) => {
    const request = scanRequest(options, cursor);
    request.flags = (request.flags ?? 0) | flags;
    const policy = changePolicy(submitter.policy(call, true), { failFast });
    const page = submitter.submit(request, readScanPageViews, call, policy, peer);
    if (everyCopy && (await page).cursor === 0n) await syncEvictions(view, peer, call);
    return page;
  };
  const discover = (): Promise<void> => submitter.call(pingRequest, readOk, call, true);
  const nameAt = textBytes(view.prefix).length;
  const deps = { fetchPage, discover, database: view.scope.database, everyCopy };
  for await (const keys of scanCluster(view.shared.router, deps)) {
    const page: K[] = [];
    for (const key of keys) {
      const name = nameAt === 0 ? key : key.subarray(nameAt);
      if (pattern === undefined || matchesGlob(pattern, name)) page.push(convert(name));
    }
    if (page.length > 0) yield page;
  }
}
