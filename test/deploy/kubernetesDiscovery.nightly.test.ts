/** The Kubernetes provider against a real API server and its EndpointSlice controller. */
import { expect, it, onTestFinished } from 'vitest';
import { systemRuntime } from '../../src/base/runtime.js';
import { kubernetesSource } from '../../src/cluster/discovery/kubernetes.js';
import { PortForwarder } from '../e2e/support/portForwarder.js';
import { freePort } from '../e2e/support/ports.js';
import { tempDir } from '../support/tempDir.js';
import { type Kubernetes, startKubernetes } from './support/kubernetes.js';

const POLL = { timeout: 180_000, interval: 250 };
const CORE = '/api/v1/namespaces/default';
const RBAC = '/apis/rbac.authorization.k8s.io/v1/namespaces/default';
const labels = { app: 'orlop' };

async function addPod(kubernetes: Kubernetes, name: string, ip: string): Promise<void> {
  const spec = { containers: [{ name: 'orlop', image: 'orlop' }] };
  await kubernetes.request('POST', `${CORE}/pods`, { metadata: { name, labels }, spec });
  await kubernetes.setPodStatus('default', name, ip);
}

/** Creates the Service, and the least permissions for the service account `orlop`. */
async function createObjects(kubernetes: Kubernetes): Promise<void> {
  const metadata = { name: 'orlop' };
  const ports = [{ name: 'gossip', port: 7701, protocol: 'UDP' }];
  const spec = { clusterIP: 'None', publishNotReadyAddresses: true, selector: labels, ports };
  await kubernetes.request('POST', `${CORE}/services`, { metadata, spec });
  const rules = [
    { apiGroups: ['discovery.k8s.io'], resources: ['endpointslices'], verbs: ['list', 'watch'] },
  ];
  await kubernetes.request('POST', `${RBAC}/roles`, { metadata, rules });
  await kubernetes.request('POST', `${RBAC}/rolebindings`, {
    metadata,
    roleRef: { kind: 'Role', name: 'orlop' },
    subjects: [{ kind: 'ServiceAccount', name: 'orlop', namespace: 'default' }],
  });
  await kubernetes.request('POST', `${CORE}/serviceaccounts`, { metadata });
}

it('follows pods that are not ready, through a restart and a revoked token', async () => {
  // An address of its own, so that no other test takes a port while it is closed.
  const kubernetes = await startKubernetes('127.0.0.77');
  onTestFinished(() => kubernetes.stop());
  const accountDir = tempDir();
  await createObjects(kubernetes);
  await kubernetes.writeAccount(accountDir, 'default', 'orlop');
  await addPod(kubernetes, 'a', '10.0.0.1');

  // The forwarder keeps the provider away while the server starts, when it may refuse any request.
  const forwarder = new PortForwarder();
  onTestFinished(() => forwarder.close());
  const front = { host: kubernetes.host, port: await freePort() };
  const connect = () => forwarder.forwardTcp(front, { ...front, port: kubernetes.port });
  await connect();
  let log = '';
  const write = (fields: object, message: string) => (log += message + JSON.stringify(fields));
  const source = kubernetesSource(
    { provider: 'kubernetes', service: 'orlop', namespace: undefined, accountDir },
    {
      runtime: systemRuntime,
      log: { info: write, warn: write },
      environment: {
        KUBERNETES_SERVICE_HOST: front.host,
        KUBERNETES_SERVICE_PORT: `${front.port}`,
      },
      boundHost: '0.0.0.0',
    },
  );
  source.start(() => {});
  onTestFinished(source.stop);
  const expectSeeds = (...hosts: number[]) =>
    expect.poll(source.addresses, POLL).toEqual(hosts.map((host) => `10.0.0.${host}:7701`));
  await expectSeeds(1);
  await addPod(kubernetes, 'b', '10.0.0.2');
  await expectSeeds(1, 2);

  forwarder.close();
  await addPod(kubernetes, 'c', '10.0.0.3');
  await kubernetes.stopApiServer();
  await kubernetes.startApiServer();
  await expectSeeds(1, 2);
  await connect();
  await expectSeeds(1, 2, 3);
  expect(log).toContain('the Kubernetes watch has expired');

  // Replacing the service account revokes its tokens, once the server has forgotten the old one.
  await kubernetes.request('DELETE', `${CORE}/serviceaccounts/orlop`);
  await kubernetes.request('POST', `${CORE}/serviceaccounts`, { metadata: { name: 'orlop' } });
  await expect.poll(() => log, POLL).toContain('HTTP status 401');
  await kubernetes.request('DELETE', `${CORE}/pods/a`);
  await expectSeeds(1, 2, 3);
  await kubernetes.writeAccount(accountDir, 'default', 'orlop');
  await expectSeeds(2, 3);
});
