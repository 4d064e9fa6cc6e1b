/** HTTPS requests to the nodes, with the CA and the client certificate that site.yml generated. */
import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import type { ClientTls } from '../e2e/support/certificates.js';
import { SECRETS_DIR, viewSecret } from './control.js';
import { addressOf, type Host } from './hosts.js';

interface Response {
  readonly status: number | undefined;
  readonly body: string;
  readonly certificate: X509Certificate | undefined;
}

let clientKey: Promise<string> | undefined;

export async function clientTls(): Promise<ClientTls> {
  const read = (name: string): string => readFileSync(join(SECRETS_DIR, name), 'utf8');
  clientKey ??= viewSecret('clients/tests.key');
  return { ca: read('ca.pem'), cert: read('clients/tests.pem'), key: await clientKey };
}

/** Sends a GET over a new connection. */
export async function request(
  host: Host,
  path: string,
  token?: string,
  tls?: ClientTls,
): Promise<Response> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const options = { ...(tls ?? (await clientTls())), headers, agent: false };
  const sent = get(`https://${addressOf(host)}:7700${path}`, options);
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const certificate = (response.socket as TLSSocket).getPeerX509Certificate();
  return { status: response.statusCode, body: await text(response), certificate };
}
