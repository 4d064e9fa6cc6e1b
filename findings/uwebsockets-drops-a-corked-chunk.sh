#!/bin/sh
# uWebSockets.js (uws-pack 20.0.8, Node 20, Linux) loses a chunk of a streamed response if it is
# larger than the 16 KiB cork buffer, and the socket fills up within the chunk's size line. `write`
# only reports backpressure, as it does when it has buffered the chunk. A few bytes earlier the
# chunk arrives. See uNetworking/uWebSockets.js#1249.
#
# Output seen:
#   socket full after the size line: received
#   socket full within the size line: lost
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts uws-pack@20.0.8
seen=$(node --input-type=module -e "
import { connect } from 'node:net';
import * as uws from 'uws-pack';
let respond;
const port = await new Promise((resolve) =>
  uws
    .App()
    .get('/', (reply) => {
      reply.onAborted(() => {});
      setImmediate(() => respond(reply));
    })
    .listen('127.0.0.1', 0, (socket) => resolve(uws.us_socket_local_port(socket))));
// Writes chunks of these sizes to a client that starts to read only afterwards.
const stream = (sizes) =>
  new Promise((resolve) => {
    const client = connect(port, '127.0.0.1').pause();
    client.write('GET / HTTP/1.1\r\nhost: localhost\r\n\r\n');
    respond = (reply) => {
      let fits;
      for (const size of sizes) reply.cork(() => (fits = reply.write(Buffer.alloc(size, 'x'))));
      reply.cork(() => reply.end());
      let text = '';
      client.setEncoding('latin1').resume().on('data', (data) => {
        text += data;
        if (!text.endsWith('\r\n0\r\n\r\n')) return;
        client.destroy();
        resolve({ fits, bytes: text.length });
      });
    };
  });
let [capacity, tooMuch] = [20_000, 30_000_000];
while (tooMuch - capacity > 1) {
  const size = (capacity + tooMuch) >> 1;
  if ((await stream([size])).fits) capacity = size;
  else tooMuch = size;
}
for (const [where, room] of [['after', 50], ['within', 1]]) {
  const { bytes } = await stream([capacity - room, 65_536]);
  const outcome = bytes > capacity + 65_000 ? 'received' : 'lost';
  console.log('socket full', where, 'the size line:', outcome);
}
process.exit(0);")
echo "$seen"
[ "$seen" = "socket full after the size line: received
socket full within the size line: lost" ]
