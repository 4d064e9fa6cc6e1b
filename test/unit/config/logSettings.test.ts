import { describe, expect, it } from 'vitest';
import type { Flags } from '../../../src/config/layers.js';
import { configFromFlags, formatSettings, loadConfig } from '../../../src/config/load.js';

const outputs = (flags: Flags) => configFromFlags(flags).logOutputs;

describe('the log output settings', () => {
  it('default to stdout alone', () => {
    expect(outputs({})).toEqual({ stdout: true });
  });

  it('complete the addresses', () => {
    const { syslog, loki } = outputs({ logSyslog: 'tcp://[::1]', logLoki: 'http://loki:3100' });
    expect(syslog).toEqual({ protocol: 'tcp', host: '::1', port: 514 });
    expect(loki?.url).toBe('http://loki:3100/loki/api/v1/push');
    expect(outputs({ logLoki: 'https://proxy/push' }).loki?.url).toBe('https://proxy/push');
  });

  it('do not show the token', () => {
    const environment = { ORLOP_LOG_LOKI: 'https://loki', ORLOP_LOG_LOKI_TOKEN: 'hunter2' };
    const { config, settings } = loadConfig({ environment });
    expect(config.logOutputs.loki?.token).toBe('hunter2');
    expect(JSON.stringify(formatSettings(settings))).not.toContain('hunter2');
  });

  it.each<[Flags, string]>([
    [{ logStdout: false }, 'without an output'],
    [{ logSyslog: 'host:514' }, 'log-syslog: must be udp://'],
    [{ logSyslog: 'udp://host:70000' }, 'log-syslog: must be udp://'],
    [{ logLoki: 'loki:3100' }, 'log-loki: must be an http://'],
    [{ logLoki: 'https://user:hunter2@loki' }, 'without credentials'],
    [{ logLoki: 'https://loki/push?key=hunter2' }, 'without credentials'],
    [{ logLoki: 'http://loki', logLokiToken: 'hunter2' }, 'unencrypted'],
    [{ logLoki: 'https://loki', logLokiToken: 'hunter2\nx' }, 'printable ASCII'],
    [{ logLoki: 'https://loki', logLokiUser: 'orlop' }, 'requires a password'],
    [{ logLoki: 'https://loki', logLokiTokenFile: '/nonexistent' }, 'no such file'],
    [{ logLokiToken: 'hunter2' }, 'Set log-loki'],
  ])('reject %j without repeating a secret', (flags, message) => {
    expect(() => outputs(flags)).toThrow(message);
    expect(() => outputs(flags)).not.toThrow('hunter2');
  });
});
