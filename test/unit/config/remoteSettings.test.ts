import { describe, expect, it } from 'vitest';
import type { Flags } from '../../../src/config/layers.js';
import { configFromFlags, formatSettings, loadConfig } from '../../../src/config/load.js';

const clusterKey = '0'.repeat(64);
const KEY = Buffer.alloc(32, 7).toString('base64');
const eu = { clusterKey, remote: 'eu=ws://a:1' };

describe('the settings for remote clusters', () => {
  it('give each cluster its seeds and its key, which is not shown', () => {
    const remote = 'eu=ws://a:1, https://[fd00::1]:2/,us=wss://b:3';
    const { config, settings } = loadConfig({
      flags: { clusterKey, remote, remoteKey: `us=${KEY}` },
    });
    expect(config.cluster.remotes).toEqual([
      {
        name: 'eu',
        seeds: [
          { host: 'a', port: 1 },
          { host: 'fd00::1', port: 2 },
        ],
      },
      {
        name: 'us',
        seeds: [{ host: 'b', port: 3 }],
        key: new Uint8Array(32).fill(7),
      },
    ]);
    expect(JSON.stringify(formatSettings(settings))).not.toContain(KEY);
  });

  it.each<[Flags, string]>([
    [{ ...eu, remote: 'ws://a:1' }, 'must be NAME=URL'],
    [{ ...eu, remote: 'eu=a:1' }, 'must be NAME=URL'],
    [{ ...eu, remote: 'eu=ws://a' }, 'must be NAME=URL'],
    [{ ...eu, remote: 'eu=ws://a:1,eu=ws://b:1' }, 'must be NAME=URL'],
    [{ ...eu, remote: `eu=${'ws://a:1,'.repeat(17)}` }, 'at most 16 URLs'],
    [{ remote: eu.remote }, 'requires a cluster key'],
    [{ ...eu, cluster: 'eu' }, 'the name of this cluster'],
    [{ ...eu, strategy: 'chain' }, 'requires the strategy multi-master'],
    [{ ...eu, remoteKey: KEY }, 'must be NAME=KEY'],
    [{ ...eu, remoteKey: `us=${KEY}` }, 'that remote does not list'],
  ])('reject %j', (flags, message) => {
    expect(() => configFromFlags(flags)).toThrow(message);
  });
});
