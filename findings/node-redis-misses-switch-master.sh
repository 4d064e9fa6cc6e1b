#!/bin/sh
# The Sentinel client of node-redis 6.4.0 does not get `+switch-master`, the event by which Sentinel
# 8.8.0 announces a new master: its pattern is `switch-master`, without the plus sign. It follows a
# failover by other events, such as `+slave`, so a server that sends only this one cannot move it.
#
# Output seen:
#   Sentinel has published +switch-master: true
#   node-redis has received +switch-master: false
#   node-redis has received +slave: true
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --quiet --prefix "$dir/env" --override-channels \
  --channel conda-forge redis-server=8.8.0 >/dev/null
echo '{}' >package.json
npm install --silent --no-audit --no-fund redis@6.4.0
cat >switch.mjs <<'END'
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient, createSentinel } from 'redis';
const host = '127.0.0.1';
setTimeout(() => process.exit(1), 60_000);
async function start(config, ...flags) {
  const probe = createServer().listen(0, host);
  await once(probe, 'listening');
  const { port } = probe.address();
  await once(probe.close(), 'close');
  writeFileSync(`${port}.conf`, `bind ${host}\nport ${port}\n${config}\n`);
  const child = spawn('env/bin/redis-server', [`${port}.conf`, ...flags], { stdio: 'ignore' });
  process.on('exit', () => child.kill('SIGKILL'));
  const client = createClient({ socket: { host, port } }).on('error', () => {});
  return { port, client: await client.connect() };
}
const master = await start('repl-diskless-sync-delay 0');
await start(`replicaof ${host} ${master.port}`);
while (!(await master.client.info()).includes('state=online')) await sleep(100);
const { port, client } = await start(`sentinel monitor m ${host} ${master.port} 1`, '--sentinel');
const sentinel = createSentinel({ name: 'm', sentinelRootNodes: [{ host, port }] });
await sentinel.on('error', () => {}).connect();
const [trace, published] = [[], []];
await client.pSubscribe('*', (_, channel) => published.push(channel));
while (!(await client.sendCommand(['SENTINEL', 'FAILOVER', 'm']).catch(() => {}))) await sleep(100);
sentinel.setTracer(trace);
const hasReceived = (channel) => trace.some((line) => line.endsWith(`message on ${channel}`));
// Sentinel sends `+slave` after `+switch-master`.
while (!hasReceived('+slave') || !published.includes('+switch-master')) await sleep(100);
console.log(`Sentinel has published +switch-master: ${published.includes('+switch-master')}`);
for (const channel of ['+switch-master', '+slave'])
  console.log(`node-redis has received ${channel}: ${hasReceived(channel)}`);
process.exit();
END
seen=$(node switch.mjs)
printf '%s\n' "$seen"
[ "$seen" = 'Sentinel has published +switch-master: true
node-redis has received +switch-master: false
node-redis has received +slave: true' ]
