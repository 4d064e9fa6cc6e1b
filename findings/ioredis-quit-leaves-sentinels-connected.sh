#!/usr/bin/env bash
#
# ioredis 5.11.1 with `failoverDetector` subscribes at its sentinels. `disconnect()` closes those
# connections, but `quit()` leaves them open, and they keep the process alive.
# Needs redis-server, here Debian's 7.0.15. Output seen:
#
#   disconnect: 0 subscribers left
#   quit: 1 subscribers left
set -euo pipefail
folder=$(mktemp -d)
trap 'kill $(jobs -p); rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit ioredis@5.11.1

redis-server --bind 127.0.0.1 --port 26801 --save '' >/dev/null &
echo 'sentinel monitor m 127.0.0.1 26801 1' >sentinel.conf
redis-server sentinel.conf --sentinel --bind 127.0.0.1 --port 26802 >/dev/null &
sleep 1

cat >main.mjs <<'END'
import { setTimeout as sleep } from 'node:timers/promises';
import Redis from 'ioredis';

const sentinel = { host: '127.0.0.1', port: 26802 };
const observer = new Redis(sentinel);
for (const close of ['disconnect', 'quit']) {
  const client = new Redis({ name: 'm', sentinels: [sentinel], failoverDetector: true });
  await client.ping();
  await sleep(500);
  await client[close]();
  await sleep(500);
  const subscribers = (await observer.client('LIST')).match(/ sub=1 /g) ?? [];
  console.log(`${close}: ${subscribers.length} subscribers left`);
}
process.exit(0);
END

seen=$(node main.mjs)
echo "$seen"
[ "$seen" = 'disconnect: 0 subscribers left
quit: 1 subscribers left' ]
