#!/bin/sh
# uWebSockets.js (uws-pack 20.0.8, Node 20 or 22) never sees a valid client certificate with an
# Ed25519 or P-521 key. Its certificate request does not offer those signature algorithms, so the
# client sends none, and the handshake succeeds without one. node:tls receives all three.
#
# Output seen:
#   P-256: uws received, node received
#   P-521: uws missing, node received
#   ed25519: uws missing, node received
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts uws-pack@20.0.8
openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=localhost -keyout ca.key -out ca.pem 2>/dev/null
issue() {
  name=$1
  shift
  openssl req -new -nodes -newkey "$@" -subj "/CN=$name" -keyout "$name.key" 2>/dev/null |
    openssl x509 -req -CA ca.pem -CAkey ca.key -set_serial 1 -out "$name.pem" 2>/dev/null
}
issue P-256 ec -pkeyopt ec_paramgen_curve:P-256
issue P-521 ec -pkeyopt ec_paramgen_curve:P-521
issue ed25519 ed25519
seen=$(node --input-type=module -e "
import { readFileSync as read } from 'node:fs';
import { createServer, get } from 'node:https';
import { text } from 'node:stream/consumers';
import * as uws from 'uws-pack';
const ca = read('ca.pem');
const word = (certificate) => (certificate ? 'received' : 'missing');
const uwsPort = await new Promise((resolve) =>
  uws
    .SSLApp({ cert_file_name: 'ca.pem', key_file_name: 'ca.key', ca_file_name: 'ca.pem' })
    .any('/*', (reply) => reply.end(word(reply.getX509Certificate())))
    .listen('127.0.0.1', 0, (socket) => resolve(uws.us_socket_local_port(socket))));
const server = createServer({ cert: ca, key: read('ca.key'), ca, requestCert: true }, (request, reply) =>
  reply.end(word(request.socket.getPeerX509Certificate())));
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
for (const name of ['P-256', 'P-521', 'ed25519']) {
  const client = { host: '127.0.0.1', servername: 'localhost', ca, cert: read(name + '.pem'), key: read(name + '.key') };
  const ask = (port) => new Promise((resolve) => get({ ...client, port }, (reply) => resolve(text(reply))));
  console.log(name + ': uws', (await ask(uwsPort)) + ', node', await ask(server.address().port));
}
process.exit(0);")
echo "$seen"
[ "$seen" = "P-256: uws received, node received
P-521: uws missing, node received
ed25519: uws missing, node received" ]
