#!/bin/sh
# The `monitor` event of ioredis 6.2.0 does not return the arguments that were sent to Redis 8.8.0.
# It undoes the escaping of quotes but not of backslashes, so valid JSON can arrive as invalid JSON.
# And an argument that ends in a quote and a space gives those characters to the next one.
#
# Output seen:
#   sent <{"size":"5\""}> <next>, got <{"size":"5\\""}> <next>
#   sent <say "hi" > <next>, got <say "hi\> < "next>
set -eu
dir=$(mktemp -d)
trap '[ -z "${pid:-}" ] || kill "$pid"; rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --quiet --prefix "$dir/env" --override-channels \
  --channel conda-forge redis-server=8.8.0 >/dev/null
echo '{}' >package.json
npm install --silent --no-audit --no-fund ioredis@6.2.0
env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >log &
pid=$!
until grep -qs 'Ready to accept' log; do kill -0 "$pid" && sleep 0.1 || exit 1; done
cat >monitor.mjs <<'END'
import { once } from 'node:events';
import { Redis } from 'ioredis';
const client = new Redis({ path: 'socket' });
await client.ping();
const monitor = await client.monitor();
const show = (args) => args.map((arg) => `<${arg}>`).join(' ');
for (const value of [JSON.stringify({ size: '5"' }), 'say "hi" ']) {
  const sent = [value, 'next'];
  const [[, args]] = await Promise.all([once(monitor, 'monitor'), client.rpush('list', ...sent)]);
  console.log(`sent ${show(sent)}, got ${show(args.slice(2))}`);
}
monitor.disconnect();
client.disconnect();
END
seen=$(node monitor.mjs)
printf '%s\n' "$seen"
[ "$seen" = 'sent <{"size":"5\""}> <next>, got <{"size":"5\\""}> <next>
sent <say "hi" > <next>, got <say "hi\> < "next>' ]
