#!/bin/sh
# uWebSockets.js (uws-pack 20.0.8, Node 20) replies 505 to a valid HTTP/1.0 request, the default of
# nginx's proxy_pass and of HAProxy's checks. It also closes an idle connection after about 10 s,
# long before a load balancer does. Neither has an option.
#
# Output seen:
#   HTTP/1.0: 505
#   HTTP/1.1: 200, closed when idle for less than 20 s
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts uws-pack@20.0.8
seen=$(node --input-type=module -e "
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import * as uws from 'uws-pack';
const port = await new Promise((resolve) =>
  uws
    .App()
    .get('/', (reply) => reply.end('ok'))
    .listen('127.0.0.1', 0, (socket) => resolve(uws.us_socket_local_port(socket))));
const ask = async (version) => {
  const socket = connect(port, '127.0.0.1');
  socket.write('GET / HTTP/' + version + '\r\nhost: localhost\r\n\r\n');
  return { socket, status: String(await once(socket, 'data')).split(' ')[1] };
};
console.log('HTTP/1.0:', (await ask('1.0')).status);
const { socket, status } = await ask('1.1');
const closed = once(socket, 'close').then(() => 'closed when idle for less than 20 s');
console.log('HTTP/1.1:', status + ',', await Promise.race([closed, setTimeout(20_000, 'open')]));
process.exit(0);")
echo "$seen"
[ "$seen" = "HTTP/1.0: 505
HTTP/1.1: 200, closed when idle for less than 20 s" ]
