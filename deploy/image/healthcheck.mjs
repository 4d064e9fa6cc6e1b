#!/usr/bin/env node
/**
 * The image's health check: `orlop-healthcheck [PATH]` exits with 0 if the node in this container
 * responds to PATH, by default /readyz, with 200. Otherwise it prints the reason and exits with 1.
 *
 * It counts toward the container's memory limit, so it loads nothing of Orlop.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';

const TIMEOUT_MS = 4000;
const LOOPBACK = { '0.0.0.0': '127.0.0.1', '::': '::1' };

const { env } = process;
const path = process.argv[2] ?? '/readyz';
const listenHost = (env.ORLOP_HOST || '0.0.0.0').replace(/^\[(.*)\]$/, '$1');
const host = LOOPBACK[listenHost] ?? listenHost;
// A link to a container or service named `orlop` sets this variable to a URL.
const port = Number(env.ORLOP_PORT) || 7700;

async function request(scheme) {
  const { get } = await import(`node:${scheme}`);
  const read = (file) => (file ? readFileSync(file) : undefined);
  const options = {
    host,
    port,
    path,
    agent: false,
    signal: AbortSignal.timeout(TIMEOUT_MS),
    cert: read(env.ORLOP_CLIENT_TLS_CERT),
    key: read(env.ORLOP_CLIENT_TLS_KEY),
    // The certificate need not name this address, and the request carries no secret.
    rejectUnauthorized: false,
  };
  const [response] = await once(get(options), 'response');
  return { status: response.statusCode, body: await text(response) };
}

async function check() {
  // Flags or a file may turn TLS on, and neither is visible here, so the other scheme is tried too.
  for (const scheme of env.ORLOP_TLS_CERT ? ['https', 'http'] : ['http', 'https']) {
    try {
      const { status, body } = await request(scheme);
      console.log(`${status} ${body.trim()}`);
      if (status === 401) console.log('Set ORLOP_CLIENT_TLS_CERT and ORLOP_CLIENT_TLS_KEY.');
      return status === 200;
    } catch (error) {
      console.log(`${scheme} to ${host} port ${port}: ${error.message}`);
    }
  }
  return false;
}

process.exitCode = (await check()) ? 0 : 1;
