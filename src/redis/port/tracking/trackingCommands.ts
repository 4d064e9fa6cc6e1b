/** The subcommands of CLIENT for client-side caching. The errors are Redis'. */
import { MAX_WATCHED } from '../../../protocol/changes.js';
import {
  map,
  OK,
  type Reply,
  ReplyError,
  SYNTAX_ERROR,
  set,
} from '../../../protocol/resp/reply.js';
import { ClientPrincipal, userOf } from '../../../security/clientPrincipal.js';
import { argument, keyword, parseInteger } from '../../engine/arguments.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { rowsOf } from '../commandRows.js';
import type { ConnectionCommand, ConnectionState } from '../connectionState.js';
import { noPermissionError } from '../errorReplies.js';
import { ThreadTracking } from './threadTracking.js';
import { mayBroadcast, type Tracker, type TrackingOptions } from './tracker.js';

const MAX_PREFIX_BYTES = 1024;
const SWITCHES = ['BCAST', 'OPTIN', 'OPTOUT', 'NOLOOP'];
const NO_TARGET = 'ERR The client ID you want redirect to does not exist';

const trackingOf = ({ host }: ConnectionState): ThreadTracking => ThreadTracking.of(host);
const trackerOf = (client: ConnectionState): Tracker | undefined =>
  trackingOf(client).trackerOf(client);

function modeOf(switches: ReadonlySet<string>): TrackingOptions['mode'] {
  const isOptIn = switches.has('OPTIN');
  const isOptOut = switches.has('OPTOUT');
  if (switches.has('BCAST')) {
    if (!isOptIn && !isOptOut) return 'bcast';
    throw new ReplyError('ERR OPTIN and OPTOUT are not compatible with BCAST');
  }
  if (isOptIn && isOptOut) throw new ReplyError("ERR You can't use both OPTIN and OPTOUT");
  if (isOptIn) return 'optin';
  return isOptOut ? 'optout' : 'default';
}

function parseOptions(args: Arguments): TrackingOptions {
  const switches = new Set<string>();
  const prefixes: string[] = [];
  let redirect = 0;
  for (let at = 3; at < args.length; at++) {
    const option = keyword(args[at]);
    const hasValue = at + 1 < args.length;
    if (SWITCHES.includes(option)) switches.add(option);
    else if (option === 'PREFIX' && hasValue)
      prefixes.push(argument(args, ++at).toString('latin1', 0, MAX_PREFIX_BYTES + 1));
    else if (option !== 'REDIRECT' || !hasValue) throw new ReplyError(SYNTAX_ERROR);
    else if (redirect !== 0)
      throw new ReplyError('ERR A client can only redirect to a single other client');
    else {
      redirect = parseInteger(argument(args, ++at));
      if (redirect === 0) throw new ReplyError(NO_TARGET);
    }
  }
  if (prefixes.length > 0 && !switches.has('BCAST'))
    throw new ReplyError('ERR PREFIX option requires BCAST mode to be enabled');
  return { mode: modeOf(switches), prefixes, redirect, isNoLoop: switches.has('NOLOOP') };
}

function checkSwitch(from: TrackingOptions['mode'], to: TrackingOptions['mode']): void {
  const isBroadcast = from === 'bcast' || to === 'bcast';
  if (from === to || (!isBroadcast && (from === 'default' || to === 'default'))) return;
  throw new ReplyError(
    `ERR You can't switch ${isBroadcast ? 'BCAST mode on/off' : 'OPTIN/OPTOUT mode'} before ` +
      'disabling tracking for this client, and then re-enabling it with a different mode.',
  );
}

function addPrefixes(existing: readonly string[], added: readonly string[]): string[] {
  if (added.length === 0) return [...new Set([...existing, ''])];
  const isTooLong = added.some(({ length }) => length > MAX_PREFIX_BYTES);
  if (isTooLong || existing.length + added.length > MAX_WATCHED.prefixes) {
    const limits = `${MAX_WATCHED.prefixes} prefixes of ${MAX_PREFIX_BYTES} bytes`;
    throw new ReplyError(`ERR a connection can track at most ${limits}`);
  }
  for (const [at, prefix] of added.entries()) {
    const overlaps = (other: string): boolean =>
      other.startsWith(prefix) || prefix.startsWith(other);
    const old = existing.find(overlaps);
    const other = old ?? added.slice(at + 1).find(overlaps);
    if (other === undefined) continue;
    const which = old === undefined ? 'another provided' : 'an existing';
    throw new ReplyError(
      `ERR Prefix '${prefix}' overlaps with ${which} prefix '${other}'. ` +
        'Prefixes for a single client must not overlap.',
    );
  }
  return [...existing, ...added];
}

function checkBroadcast({ principal }: ConnectionState): void {
  if (!(principal instanceof ClientPrincipal) || mayBroadcast(principal)) return;
  principal.recordRefusal('denied_command', 'client|tracking');
  throw new ReplyError(noPermissionError(principal, 'client|tracking'));
}

async function checkTarget(client: ConnectionState, clientId: number): Promise<void> {
  const delivery = { clientId, user: userOf(client.principal), messages: [] };
  const isFound = await new Promise((done) => trackingOf(client).redirects.send(delivery, done));
  if (isFound !== true) throw new ReplyError(NO_TARGET);
}

async function tracking(client: ConnectionState, args: Arguments): Promise<Reply> {
  let options = parseOptions(args);
  const state = keyword(args[2]);
  if (state !== 'ON' && state !== 'OFF') throw new ReplyError(SYNTAX_ERROR);
  if (state === 'OFF') {
    trackingOf(client).stop(client);
    return OK;
  }
  const tracker = trackerOf(client);
  if (tracker !== undefined) checkSwitch(tracker.options.mode, options.mode);
  if (options.mode === 'bcast') {
    checkBroadcast(client);
    const prefixes = addPrefixes(tracker?.options.prefixes ?? [], options.prefixes);
    options = { ...options, prefixes };
  }
  if (options.redirect !== 0) await checkTarget(client, options.redirect);
  if (tracker === undefined) await trackingOf(client).start(client, options);
  else tracker.configure(options);
  return OK;
}

function caching(client: ConnectionState, args: Arguments): Reply {
  const tracker = trackerOf(client);
  if (tracker === undefined) {
    throw new ReplyError(
      'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or ' +
        'OPTOUT mode enabled',
    );
  }
  const answer = keyword(args[2]);
  if (answer !== 'YES' && answer !== 'NO') throw new ReplyError(SYNTAX_ERROR);
  const mode = answer === 'YES' ? 'OPTIN' : 'OPTOUT';
  if (tracker.options.mode !== mode.toLowerCase()) {
    const condition = `when tracking is enabled in ${mode} mode`;
    throw new ReplyError(`ERR CLIENT CACHING ${answer} is only valid ${condition}.`);
  }
  tracker.mark();
  return OK;
}

function flagsOf({ options, isNextMarked, isRedirectBroken }: Tracker): string[] {
  const { mode, isNoLoop } = options;
  const flags = mode === 'default' ? ['on'] : ['on', mode];
  if (isNextMarked) flags.push(mode === 'optin' ? 'caching-yes' : 'caching-no');
  if (isNoLoop) flags.push('noloop');
  if (isRedirectBroken) flags.push('broken_redirect');
  return flags;
}

function trackingInfo(client: ConnectionState): Reply {
  const tracker = trackerOf(client);
  const { redirect = -1, prefixes = [] } = tracker?.options ?? {};
  const flags = set(tracker === undefined ? ['off'] : flagsOf(tracker));
  const sorted = [...prefixes].sort().map((prefix) => Buffer.from(prefix, 'latin1'));
  return map(['flags', flags, 'redirect', redirect, 'prefixes', sorted]);
}

const row = rowsOf('connection');

export const TRACKING_COMMANDS: readonly ConnectionCommand[] = [
  row(
    'client|tracking',
    -3,
    'Turns invalidation messages for a client-side cache on or off.',
    tracking,
    // A queued CLIENT TRACKING would run after the transaction's reads, and so not cover them.
    { inTransaction: 'refused', category: 'read', countsAs: [] },
  ),
  row('client|caching', 3, 'Says whether the keys of the next command are tracked.', caching, {
    isPipelined: () => true,
  }),
  row(
    'client|getredir',
    2,
    'Returns the id of the connection that gets the invalidations.',
    (client) => trackerOf(client)?.options.redirect ?? -1,
  ),
  row('client|trackinginfo', 2, "Describes the connection's tracking.", trackingInfo),
];
