import { writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { MAX_TEXT_LENGTH } from '../../../../src/cluster/discovery/httpApi.js';
import { kubernetesSource } from '../../../../src/cluster/discovery/kubernetes.js';
import { makeCertificate, type TestCertificate } from '../../../e2e/support/certificates.js';
import { hasIpv6 } from '../../../support/ipv6.js';
import { ProviderHarness, scriptedServer } from '../../../support/providerHarness.js';
import { tempDir } from '../../../support/tempDir.js';

let certificate: TestCertificate;
beforeAll(async () => {
  certificate = await makeCertificate({ hosts: ['127.0.0.1', '::1'] });
});

const slice = (name: string, hosts: unknown[], resourceVersion = '1', port: unknown = 7701) => ({
  metadata: { name, resourceVersion },
  endpoints: hosts.map((host) => ({ addresses: [host], conditions: { ready: false } })),
  ports: [
    { name: 'client', port: 7700 },
    { name: 'gossip', port },
  ],
});
const list = (...items: unknown[]): string =>
  JSON.stringify({ kind: 'EndpointSliceList', metadata: { resourceVersion: '5' }, items });
const event = (type: string, object: unknown): string => `${JSON.stringify({ type, object })}\n`;

async function setUp(host = '127.0.0.1', ca = certificate.cert) {
  const harness = new ProviderHarness();
  const api = await scriptedServer(createServer(certificate), harness, host);
  const accountDir = tempDir();
  const write = (name: string, text: string): void => writeFileSync(join(accountDir, name), text);
  write('token', 'first\n');
  write('namespace', 'cache');
  write('ca.crt', ca);
  const config = {
    provider: 'kubernetes',
    service: 'orlop',
    namespace: undefined,
    accountDir,
  } as const;
  const environment = { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: `${api.port}` };
  const deps = { ...harness.deps, environment, boundHost: host };
  const source = harness.start(kubernetesSource(config, deps));
  /** Responds to a list, and returns the watch that follows. */
  const listed = async (...items: unknown[]) => {
    const request = await api.next();
    expect(request.url.searchParams.has('watch')).toBe(false);
    request.response.end(list(...items));
    return api.next();
  };
  return { harness, api, source, write, listed, config, deps };
}

describe('Kubernetes discovery', () => {
  it('waits for the Retry-After of Kubernetes 1.34, in a 429 or in a watch error', async () => {
    const { harness, api, listed } = await setUp();
    (await api.next()).response.writeHead(429, { 'retry-after': '8' }).end();
    const watch = await listed();
    watch.response.end(event('ERROR', { code: 429, details: { retryAfterSeconds: 9 } }));
    await api.next();
    expect(harness.delaysMs.filter((ms) => ms > 1000)).toEqual([8000, 9000]);
    expect(harness.lines[0]).toContain('HTTP status 429');
  });

  it('lists pods that are not ready, follows events, and resumes with a new token', async () => {
    const { harness, api, source, write, listed } = await setUp();
    const empty = { metadata: { name: 'empty' }, endpoints: null, ports: null };
    const watch = await listed(slice('a', ['10.0.0.1']), empty);
    expect(source.addresses()).toEqual(['10.0.0.1:7701']);
    expect(watch.url.pathname).toBe('/apis/discovery.k8s.io/v1/namespaces/cache/endpointslices');
    expect(Object.fromEntries(watch.url.searchParams)).toMatchObject({
      labelSelector: 'kubernetes.io/service-name=orlop',
      resourceVersion: '5',
    });
    expect(watch.headers.authorization).toBe('Bearer first');
    const second = event('MODIFIED', slice('b', ['10.0.0.3']));
    watch.response.write(event('ADDED', slice('b', ['10.0.0.2'])) + second.slice(0, 30));
    await harness.until(() => source.addresses().length === 2);
    write('token', 'second');
    const bookmark = event('BOOKMARK', { metadata: { resourceVersion: '9' } });
    watch.response.end(second.slice(30) + event('DELETED', slice('a', [])) + bookmark);
    const resumed = await api.next();
    expect(source.addresses()).toEqual(['10.0.0.3:7701']);
    expect(resumed.url.searchParams.get('resourceVersion')).toBe('9');
    expect(resumed.headers.authorization).toBe('Bearer second');
    expect(harness.lines).toEqual([]);
  });

  it.each(['an event', 'a status'])('lists again after 410 as %s', async (form) => {
    const { harness, api, source, listed } = await setUp();
    (await listed(slice('a', ['10.0.0.1']))).response.end();
    const { response } = await api.next();
    if (form === 'a status') response.writeHead(410).end();
    else response.write(event('ERROR', { kind: 'Status', code: 410 }));
    await listed(slice('b', ['10.0.0.2']));
    expect(source.addresses()).toEqual(['10.0.0.2:7701']);
    expect(harness.lines).toEqual([
      expect.stringMatching(/^info the Kubernetes watch has expired/),
    ]);
  });

  it('resumes after a reset, and gives up a connection that has gone silent', async () => {
    const { harness, api, source, listed } = await setUp();
    (await listed()).response.destroy();
    const resumed = await api.next();
    expect(resumed.url.searchParams.get('resourceVersion')).toBe('5');
    resumed.response.write(event('ADDED', slice('a', ['10.0.0.1'])));
    await harness.until(() => source.addresses().length === 1);
    harness.fire();
    await listed(slice('a', ['10.0.0.2']));
    expect(source.addresses()).toEqual(['10.0.0.2:7701']);
    expect(harness.lines.join()).toContain('no complete response within 70000 ms');
  });

  it('keeps its seeds through garbage in a watch and in a list', async () => {
    const { harness, api, source, listed } = await setUp();
    const good = slice('a', ['10.0.0.1']);
    const huge = ' '.repeat(MAX_TEXT_LENGTH + 1);
    const failed = async (): Promise<void> => {
      await harness.until(() => harness.lines.length > 0);
      expect(harness.lines.splice(0).join()).toMatch(/^warn .*malformed response/);
      expect(source.addresses()).toEqual(['10.0.0.1:7701']);
      harness.nowMs += 60_000;
    };
    // The huge responses never end, so only the limit can stop them.
    for (const text of ['<html>\n', 'null\n', event('MOVED', good), event('ERROR', 1), huge]) {
      (await listed(good)).response.write(text);
      await failed();
    }
    const tooMany = Array.from({ length: 300 }, (_, at) => slice(`s${at}`, []));
    const lists = [list(7), list({ ...good, endpoints: 'x' }), list(...tooMany)];
    const invalid = [list(slice('a', ['a b'])), list(slice('a', ['10.0.0.2'], '1', '7701'))];
    for (const text of ['', '{}', huge, ...lists, ...invalid]) {
      (await api.next()).response[text === huge ? 'write' : 'end'](text);
      await failed();
    }
  });

  it.skipIf(!hasIpv6)('takes the IP family of the node from a dual-stack Service', async () => {
    const { source, listed } = await setUp('::1');
    await listed(slice('a', ['10.0.0.1']), slice('b', ['fd00:0::1']));
    expect(source.addresses()).toEqual(['[fd00::1]:7701']);
  });

  it.each([
    ['has no EndpointSlices', []],
    ['without a port named gossip', [{ ...slice('a', ['10.0.0.1']), ports: [{ port: 1 }] }]],
  ])('warns about a Service: %s', async (warning, items) => {
    const { harness, listed } = await setUp();
    await listed(...items);
    expect(harness.lines).toEqual([expect.stringContaining(warning)]);
  });

  it('does not trust a server with another certificate', async () => {
    const { harness } = await setUp('127.0.0.1', (await makeCertificate({ name: 'other' })).cert);
    await harness.until(() => harness.lines.length > 0);
    expect(harness.lines[0]).toMatch(/self.signed certificate/);
  });

  it('refuses to start outside a pod, or without a service account', async () => {
    const { config, deps } = await setUp();
    expect(() => kubernetesSource(config, { ...deps, environment: {} })).toThrow(
      'KUBERNETES_SERVICE_HOST',
    );
    expect(() => kubernetesSource({ ...config, namespace: 'a', accountDir: '/no' }, deps)).toThrow(
      'cannot read the service account file /no/token',
    );
  });
});
