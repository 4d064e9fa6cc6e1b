import { describe, expect, it } from 'vitest';
import type { Flags } from '../../../src/config/layers.js';
import { configFromFlags, formatSettings, loadConfig } from '../../../src/config/load.js';

const clusterKey = '0'.repeat(64);
const consul = { discovery: 'consul' };
const multicast = { discovery: 'multicast', clusterKey };

describe('the discovery settings', () => {
  it.each<[Flags, object]>([
    [{ discovery: 'static', join: '10.0.0.1:7701' }, { provider: 'static' }],
    [{ discovery: 'dns', join: 'orlop:7701' }, { provider: 'dns' }],
    [{ discovery: 'kubernetes', kubernetesService: 'a' }, { service: 'a' }],
    [consul, { url: 'http://127.0.0.1:8500', service: 'orlop' }],
    [{ ...consul, consulUrl: 'http://[::1]:1/x/', consulToken: 't' }, { url: 'http://[::1]:1/x' }],
    [{ ...multicast, multicastGroup: '[FF12::1]:9' }, { group: { host: 'ff12::1', port: 9 } }],
  ])('accepts %j', (flags, discovery) => {
    expect(configFromFlags(flags).cluster.discovery).toMatchObject(discovery);
  });

  it.each<[Flags, string]>([
    [{ discovery: 'etcd' }, 'must be one of static, file, dns, consul, kubernetes, multicast'],
    [{ discovery: 'static' }, 'Set join.'],
    [{ discovery: 'file' }, 'Set join-file.'],
    [{ discovery: 'dns', join: '10.0.0.1:7701' }, 'requires a DNS name'],
    [{ discovery: 'kubernetes' }, 'Set kubernetes-service.'],
    [
      { discovery: 'kubernetes', kubernetesService: 'a', kubernetesStatefulset: 'b', name: 'bb-0' },
      "requires the pod's name in name, such as b-0",
    ],
    [{ kubernetesService: 'a' }, 'kubernetes-service requires discovery kubernetes'],
    [{ ...consul, multicastInterface: 'lo' }, 'multicast-interface requires discovery multicast'],
    [{ ...consul, consulUrl: 'http://user:password@a' }, 'without credentials'],
    [{ ...consul, consulUrl: 'http://a', consulToken: 't' }, 'refusing to send consul-token'],
    [{ ...consul, consulCa: '/ca.pem' }, 'no effect without TLS'],
    [{ ...consul, consulToken: 't', consulTokenFile: '/t' }, 'not both'],
    [{ ...consul, host: '0.0.0.0', authToken: clusterKey }, 'without a cluster key'],
    [{ discovery: 'multicast' }, 'requires a cluster key'],
    [{ ...multicast, multicastGroup: '10.0.0.1:9' }, 'must be a multicast address'],
    [{ ...multicast, multicastGroup: '239.1.1.1' }, 'must be a multicast address'],
  ])('refuses %j', (flags, message) => {
    expect(() => configFromFlags(flags)).toThrow(message);
  });

  it('masks the Consul token', () => {
    const { settings } = loadConfig({ flags: { ...consul, consulToken: 'secret-token' } });
    expect(formatSettings(settings)).toContainEqual(
      expect.objectContaining({ name: 'consul-token', value: '********' }),
    );
  });
});
