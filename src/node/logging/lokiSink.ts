/** Log lines to Grafana Loki, through the JSON form of its push API. */
import { once } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import { finished } from 'node:stream/promises';
import type { Timers } from '../../base/timers.js';
import type { LokiConfig } from '../../config/config.js';
import { RejectedError, type Sink } from './logOutput.js';

export const REQUEST_TIMEOUT_MS = 10_000;

interface LokiStream {
  readonly stream: Readonly<Record<string, string>>;
  readonly values: [nanoseconds: string, line: string][];
}

function toBody(lines: readonly string[]): string {
  const streams = new Map<string, LokiStream>();
  for (const line of lines) {
    const { time, level, node, cluster } = JSON.parse(line);
    const labels = { service_name: 'orlop', cluster, node, level };
    const key = JSON.stringify(labels);
    const stream: LokiStream = streams.get(key) ?? { stream: labels, values: [] };
    stream.values.push([`${time}000000`, line.trimEnd()]);
    streams.set(key, stream);
  }
  return JSON.stringify({ streams: [...streams.values()] });
}

function headersOf({ user, token, tenant }: LokiConfig): http.OutgoingHttpHeaders {
  const headers: http.OutgoingHttpHeaders = { 'content-type': 'application/json' };
  if (tenant !== undefined) headers['x-scope-orgid'] = tenant;
  if (token === undefined) return headers;
  const basic = `Basic ${Buffer.from(`${user}:${token}`).toString('base64')}`;
  return { ...headers, authorization: user === undefined ? `Bearer ${token}` : basic };
}

/** The body of a response is never reported, because a proxy may echo the credentials in it. */
function checkStatus(status: number): void {
  if (status >= 200 && status < 300) return;
  const isTemporary = status >= 500 || status === 408 || status === 429;
  throw new (isTemporary ? Error : RejectedError)(`HTTP status ${status}`);
}

export function openLokiSink(config: LokiConfig, timers: Timers): Sink {
  const client = config.url.startsWith('https:') ? https : http;
  const agent = new client.Agent({ keepAlive: true });
  const options = { method: 'POST', agent, headers: headersOf(config) };
  return {
    write: async (lines) => {
      const body = toBody(lines);
      // An error after the response has begun also ends the response, and is reported there.
      const request = client.request(config.url, options).on('error', () => {});
      const timeout = timers.after(REQUEST_TIMEOUT_MS, () =>
        request.destroy(new Error('the request timed out')),
      );
      try {
        const response: http.IncomingMessage = (await once(request.end(body), 'response'))[0];
        await finished(response.resume());
        checkStatus(response.statusCode ?? 0);
      } finally {
        timeout.cancel();
      }
    },
    close: () => agent.destroy(),
  };
}
