/** The behavior of a node without uWebSockets.js, koffi or the `flock` command. */
import { pathToFileURL } from 'node:url';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { useTempDir } from '../support/tempDir.js';
import { HAS_NATIVE } from './support/listeners.js';
import { withPackages } from './support/packages.js';
import { RawSocket, set } from './support/rawSocket.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const NO_UWS = { 'uWebSockets.js': null, 'uws-pack': null };
/** Fails as the official release does on an older distribution. */
const NEEDS_NEWER_GLIBC = `throw new Error(${JSON.stringify(
  `${'This version supports only certain platforms. '.repeat(10)}\n\n` +
    "Error: /lib/x86_64-linux-gnu/libc.so.6: version `GLIBC_2.38' not found",
)})`;

/** Starts a node with two threads, checks that it serves, and returns its output and settings. */
async function serveWith(packages: Parameters<typeof withPackages>[0]) {
  const server = await startTemporaryServer({
    flags: ['--threads=2', '--listener=auto'],
    environment: withPackages(packages),
  });
  const socket = await RawSocket.connect(server.url);
  expect((await socket.request(set(1, 'key', 'value'))).status).toBe(0);
  const stats = (await (await fetch(`${server.httpUrl}/v1/stats`)).json()) as { settings: object };
  expect(await server.stop()).toEqual({ code: 0, signal: null });
  return { output: server.output(), settings: stats.settings };
}

describe('uWebSockets.js', () => {
  it('is not needed for I/O threads', async () => {
    const { output, settings } = await serveWith(NO_UWS);
    expect(settings).toMatchObject({ listener: 'portable', threads: 2 });
    expect(output).toMatch(/"info".*"neither uWebSockets.js nor uws-pack is installed"/);
  });

  it('is not used if it cannot adopt sockets @nightly', async () => {
    const tooOld = 'export const App = () => ({ close() {} })';
    const { output, settings } = await serveWith({ ...NO_UWS, 'uWebSockets.js': tooOld });
    expect(settings).toMatchObject({ listener: 'portable' });
    expect(output).toContain('uWebSockets.js has no App with adoptSocket');
  });

  it('is named with a short reason if it is required and does not load', async () => {
    const environment = withPackages({ ...NO_UWS, 'uWebSockets.js': NEEDS_NEWER_GLIBC });
    await expect(
      startTemporaryServer({ flags: ['--listener', 'native'], environment }),
    ).rejects.toThrow(
      /exited with 2:\n.{0,30}--listener native: uWebSockets.js needs glibc 2.38; .{0,60}\n$/,
    );
  });

  it.runIf(HAS_NATIVE)('comes from the official package before uws-pack', async () => {
    const binding = pathToFileURL(packageFile('node_modules', 'uws-pack', 'dist', 'uws.mjs'));
    const { output, settings } = await serveWith({
      // Like the official release, this has only a default export.
      'uWebSockets.js': `export { default } from '${binding}'`,
      'uws-pack': "console.log('uws-pack was loaded')",
    });
    expect(settings).toMatchObject({ listener: 'native', threads: 2 });
    expect(output).not.toContain('uws-pack was loaded');
  });

  it.runIf(HAS_NATIVE)('comes from uws-pack if the official package does not load', async () => {
    const { settings } = await serveWith({ 'uWebSockets.js': NEEDS_NEWER_GLIBC });
    expect(settings).toMatchObject({ listener: 'native', threads: 2 });
  });
});

it('without koffi, the portable listener serves on the main thread and says so', async () => {
  const { output, settings } = await serveWith({ koffi: null });
  expect(settings).toMatchObject({ listener: 'portable', threads: 0 });
  expect(output).toMatch(/"info".*"the native listener needs the koffi/);
  expect(output).toMatch(/"warn".*"serving on the main thread: I\/O threads need the koffi/);
});

describe('without the flock command', () => {
  const temp = useTempDir();

  it('the data directory is locked until the node ends', async () => {
    const flags = ['--data-dir', temp.dataDir];
    const options = { flags, environment: { PATH: temp.root } };
    const first = await startTemporaryServer(options);
    await expect(startTemporaryServer(options)).rejects.toThrow(
      `another process uses ${temp.dataDir}`,
    );
    await expect(startTemporaryServer({ flags })).rejects.toThrow(
      `another process uses ${temp.dataDir}`,
    );
    await first.stop('SIGKILL');
    await startTemporaryServer(options);
  });

  it('and without koffi, --data-dir fails and names both', async () => {
    const environment = { PATH: temp.root, ...withPackages({ koffi: null }) };
    await expect(
      startTemporaryServer({ flags: ['--data-dir', temp.dataDir], environment }),
    ).rejects.toThrow(
      /exited with 2:.*cannot lock .*the flock command from util-linux or the npm package koffi/s,
    );
  });
});
