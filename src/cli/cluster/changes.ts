/** What `orlop cluster` changes: each is a request to the node, which brings it about. */
import { InputError } from '../../base/errors.js';
import { formatSize, parseSize } from '../../base/sizes.js';
import { MAX_WEIGHT } from '../../cluster/topology/configuration.js';
import { MOVE_RATE_MAX, MOVE_RATE_MIN } from '../../config/clusterSettings.js';
import { type AccessFlags, accessOf } from '../access.js';
import { type Shell, say } from '../context.js';
import { askNode, type Question, withOneNode } from '../nodeHttp.js';
import { parseCount } from '../numbers.js';
import { jsonText } from '../shownValue.js';
import { NODES, type Seen } from './views.js';

/** How far above its share a node may be at most, in percent. */
const MAX_THRESHOLD = 1000;

/** The members as the node sees them that changes go to, and no other. */
async function nodesSeen(flags: AccessFlags, shell: Shell): Promise<Seen> {
  return (await askNode(NODES, flags, shell)) as unknown as Seen;
}

/** Sends a change to one node that is there: another one might make it once more. */
async function send(
  path: string,
  request: Question,
  flags: AccessFlags,
  shell: Shell,
): Promise<Readonly<Record<string, unknown>>> {
  return askNode(path, await withOneNode(NODES, flags, shell), shell, request);
}

/** Sends a change, and says what came of it. */
async function change(
  path: string,
  request: Question,
  flags: AccessFlags,
  shell: Shell,
): Promise<void> {
  const response = await send(path, request, flags, shell);
  if (flags.json) {
    say(shell, jsonText(response));
    return;
  }
  const { message, number, moving } = response;
  if (typeof message === 'string') say(shell, message);
  else say(shell, `configuration ${number}${moving === true ? ', and partitions move' : ''}`);
}

const pathOf = (id: string): string => `${NODES}/${encodeURIComponent(id)}`;

/** Has the node at `address` join. */
export async function addNode(address: string, flags: AccessFlags, shell: Shell): Promise<void> {
  if (!/.:\d{1,5}$/.test(address)) {
    throw new InputError(`"${address}" is no address: write HOST:GOSSIP_PORT`);
  }
  await change(NODES, { method: 'POST', body: { address } }, flags, shell);
}

/** Gives a member another weight. */
export async function weighNode(
  id: string,
  text: string,
  flags: AccessFlags,
  shell: Shell,
): Promise<void> {
  if (!/^\d{1,4}$/.test(text) || Number(text) > MAX_WEIGHT)
    throw new InputError(`"${text}" is no weight: 0 to ${MAX_WEIGHT}`);
  const body = { id, weight: Number(text) };
  await change(NODES, { method: 'POST', body }, flags, shell);
}

/** Begins a new range at a key. */
export function splitRange(key: string, flags: AccessFlags, shell: Shell): Promise<void> {
  const body = { split: key };
  return change('/cache/partitioning', { method: 'POST', body }, flags, shell);
}

/** Gives members the weights that they were started with. */
export function rebalance(flags: AccessFlags, shell: Shell): Promise<void> {
  return change('/cache/cluster/rebalance', { method: 'POST' }, flags, shell);
}

/** Bytes that a node may take over in a second. */
function rateOf(size: string): number {
  const rate = parseSize(size);
  if (rate >= MOVE_RATE_MIN && rate <= MOVE_RATE_MAX) return rate;
  const range = `${formatSize(MOVE_RATE_MIN)} to ${formatSize(MOVE_RATE_MAX)}`;
  throw new InputError(`the rate must be from ${range} a second, not ${size}`);
}

/** Changes how fast partitions move, and when shares count as uneven. */
export async function setPace(
  size: string,
  percent: string | undefined,
  flags: AccessFlags,
  shell: Shell,
): Promise<void> {
  const rate = rateOf(size);
  const threshold =
    percent === undefined ? undefined : parseCount(percent, 'the threshold', MAX_THRESHOLD);
  const request = { method: 'POST', body: { rate, threshold } };
  const response = await send('/cache/cluster/rebalance', request, flags, shell);
  const unheard = Array.isArray(response.unheard) ? response.unheard.join(', ') : '';
  if (flags.json) say(shell, jsonText(response));
  else {
    const missed = unheard === '' ? '' : `; not heard by ${unheard}`;
    say(shell, `${formatSize(rate)} a second, threshold ${response.threshold} %${missed}`);
  }
}

/** Puts a member that stands by in the place of another. */
export function replaceNode(
  id: string,
  by: string,
  flags: AccessFlags,
  shell: Shell,
): Promise<void> {
  const body = { id: by, replaces: id };
  return change(NODES, { method: 'POST', body }, flags, shell);
}

/** Takes out a member that is away. */
export async function forgetNode(id: string, flags: AccessFlags, shell: Shell): Promise<void> {
  const one = await withOneNode(NODES, flags, shell);
  const { nodes } = await nodesSeen(one, shell);
  const state = nodes.find((node) => node.id === id)?.state;
  if (state === 'alive' || state === 'suspect') {
    throw new InputError(`${id} is ${state}: have it leave (orlop cluster leave --url …) instead`);
  }
  await change(pathOf(id), { method: 'DELETE' }, one, shell);
}

/** Has the node that is asked leave. */
export async function leaveCluster(flags: AccessFlags, shell: Shell): Promise<void> {
  if (accessOf(flags, shell).urls.length > 1) {
    throw new InputError('say with --url which node is to leave');
  }
  const { self } = await nodesSeen(flags, shell);
  await change(pathOf(self), { method: 'DELETE' }, flags, shell);
}
