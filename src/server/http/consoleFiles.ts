/**
 * Serves the built console. A thread reads all of its files on the first request, a few hundred
 * kilobytes, and a request only selects among them, so no path from a client reaches the disk.
 *
 * The page shows untrusted keys and values, and a script in it could read the user's credential.
 * So its Content-Security-Policy allows only these files, and requires Trusted Types.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { extname } from 'node:path';
import { packageFile } from '../../base/packageRoot.js';
import { acceptsGzip } from './contentTypes.js';
import type { Reply, RequestHeaders } from './exchange.js';
import { errorReply, jsonReply, NO_SNIFFING } from './replies.js';

const INDEX = 'index.html';

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.txt': 'text/plain; charset=utf-8',
};

const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join('; ');

const SECURITY_HEADERS: Reply['headers'] = [
  ['content-security-policy', POLICY],
  NO_SNIFFING,
  ['referrer-policy', 'same-origin'],
  ['cross-origin-opener-policy', 'same-origin'],
];

/** Vite puts a hash of the content into these names. */
const HASHED_NAME = /-[\w-]{8}\.\w+$/;

let files: ReadonlyMap<string, Uint8Array> | undefined;

/** Undefined if the console is not built. */
function readFiles(): ReadonlyMap<string, Uint8Array> | undefined {
  try {
    const names = readdirSync(packageFile('build', 'console'));
    const read = (name: string): Uint8Array => readFileSync(packageFile('build', 'console', name));
    return names.includes(INDEX) ? new Map(names.map((name) => [name, read(name)])) : undefined;
  } catch {
    return undefined;
  }
}

export const CONSOLE_REDIRECT: Reply = {
  status: 302,
  headers: [['location', '/console']],
  body: '',
};

/** `file` is empty for the page itself. */
export function consoleReply(file: string, headers: RequestHeaders, requiresLogin: boolean): Reply {
  const name = file || INDEX;
  // Finding this out by a request without credentials would be audited as a failed login.
  if (name === 'login.json')
    return jsonReply(200, { required: requiresLogin }, [['cache-control', 'no-store']]);
  files ??= readFiles();
  if (files === undefined)
    return errorReply(404, 'NO_SUCH_PATH', 'cannot read the console; run "npm run build"');
  const type = CONTENT_TYPES[extname(name)];
  const plain = files.get(name);
  if (type === undefined || plain === undefined)
    return errorReply(404, 'NO_SUCH_PATH', 'the console has no such file');
  const gzipped = acceptsGzip(headers.acceptEncoding) ? files.get(`${name}.gz`) : undefined;
  return {
    status: 200,
    headers: [
      ['content-type', type],
      ['cache-control', HASHED_NAME.test(name) ? 'max-age=31536000, immutable' : 'no-cache'],
      ['vary', 'accept-encoding'],
      ...(gzipped ? [['content-encoding', 'gzip'] as const] : []),
      ...SECURITY_HEADERS,
    ],
    body: gzipped ?? plain,
  };
}
