#!/usr/bin/env bash
#
# uws-pack 20.0.8 with ws 8.23.0, on Node 20.20.2.
#
# RFC 6455 allows control frames between the fragments of a message. Over TLS, uWebSockets.js drops
# the connection if such a frame is a ping and the upload is fast. An unsolicited pong, to which it
# writes no reply, does no harm. Any write during a read of a full 512 KiB has that effect,
# and small TLS records avoid it, because such a read then decrypts to less. Output seen:
#
#   pong: received 16777216 bytes
#   ping: closed with 1006
#   ping, small records: received 16777216 bytes
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --no-audit --no-fund --loglevel=error uws-pack@20.0.8 ws@8.23.0 >/dev/null
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key.pem -out cert.pem \
  2>/dev/null

cat >main.mjs <<'END'
import * as uws from 'uws-pack';
import { WebSocket } from 'ws';

const app = uws.SSLApp({ key_file_name: 'key.pem', cert_file_name: 'cert.pem' }).ws('/', {
  maxPayloadLength: 2 ** 25,
  message: (socket, message) => socket.send(`received ${message.byteLength} bytes`),
});
const listener = await new Promise((done) => app.listen('127.0.0.1', 0, done));
const port = uws.us_socket_local_port(listener);

function upload(control, recordBytes = 16384) {
  const socket = new WebSocket(`wss://127.0.0.1:${port}`, { rejectUnauthorized: false });
  socket.on('upgrade', (response) => response.socket.setMaxSendFragment(recordBytes));
  socket.on('error', () => {}).on('open', () => {
    for (let n = 1; n <= 128; n++) {
      socket.send(Buffer.alloc(128 * 1024), { fin: n === 128 });
      if (n < 128) socket[control]();
    }
  });
  return new Promise((done) => {
    socket.on('message', done).on('close', (code) => done(`closed with ${code}`));
  });
}

for (const control of ['pong', 'ping']) console.log(`${control}: ${await upload(control)}`);
console.log(`ping, small records: ${await upload('ping', 3072)}`);
process.exit(0);
END

seen=$(node main.mjs)
echo "$seen"
[ "$seen" = 'pong: received 16777216 bytes
ping: closed with 1006
ping, small records: received 16777216 bytes' ]
