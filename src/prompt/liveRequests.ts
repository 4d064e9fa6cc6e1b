/** Helpers for the viewers of live requests: the command line, the console and MONITOR. */
import { sumOf } from '../base/sum.js';
import type { LiveRequest, LiveRequests } from '../protocol/http/diagnostics.js';
import { fromLatin1, textBytes } from '../protocol/text.js';
import { quote } from './replies.js';

export const POLL_MS = 500;

/** Leaves out the parameters that are undefined. */
export function livePath(parameters: Record<string, string | number | undefined>): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters))
    if (value !== undefined) query.set(name, String(value));
  return `/v1/diagnostics/requests?${query}`;
}

/** The requests of all nodes, the oldest first. */
export function inOrder({ nodes }: LiveRequests): (LiveRequest & { node: string })[] {
  return nodes
    .flatMap(({ node, requests }) => requests.map((request) => ({ node, ...request })))
    .sort((a, b) => a.time_ms - b.time_ms);
}

/** The matching requests that are not in the sample. */
export function skippedIn({ nodes }: LiveRequests): number {
  return sumOf(nodes, ({ matched, requests }) => matched - requests.length);
}

/** The command and its arguments, in printable ASCII. */
export function quotedWords({ command, key, arguments: shown }: LiveRequest): string {
  const rest = shown?.map(fromLatin1) ?? [...(key ? [key] : []), '(redacted)'].map(textBytes);
  return [fromLatin1(command), ...rest].map((word) => quote(word, word.length)).join(' ');
}
