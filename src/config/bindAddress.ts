/**
 * Listen addresses: loopback detection, and protected mode (as in Redis), which refuses to listen
 * on any other address without authentication.
 */

import { InputError } from '../base/errors.js';
import type { Config } from './config.js';

const LOOPBACK_4 = /^(::ffff:)?127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/;
/** IPv4-mapped loopback in the hex form that URL parsing produces. */
const MAPPED = /^::ffff:7f[\da-f]{2}:[\da-f]{1,4}$/;

/** Whether the address is reachable only from this machine. */
export function isLoopback(host: string): boolean {
  const bare = host.replace(/^\[(.*)\]$/, '$1').toLowerCase();
  return bare === 'localhost' || bare === '::1' || LOOPBACK_4.test(bare) || MAPPED.test(bare);
}

/** The host in the form sockets expect: IPv6 addresses without brackets. */
export function bindHost({ host }: Pick<Config, 'host'>): string {
  return host.replace(/^\[(.*)\]$/, '$1');
}

interface ListenOptions {
  readonly host: string;
  readonly authToken?: string | undefined;
  readonly usersFile?: string | undefined;
  readonly jwt?: object | undefined;
}

/** Throws `InputError` if other machines could connect without authentication. */
export function checkProtectedMode({ host, authToken, usersFile, jwt }: ListenOptions): void {
  if ((authToken ?? usersFile ?? jwt) !== undefined || isLoopback(host)) return;
  throw new InputError(
    `refusing to listen on ${host} without an auth token: other machines could read and ` +
      'modify all data. Set ORLOP_AUTH_TOKEN, auth-token-file or users-file, or listen on 127.0.0.1.',
  );
}
