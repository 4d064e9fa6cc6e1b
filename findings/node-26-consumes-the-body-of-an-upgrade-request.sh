#!/usr/bin/env bash
#
# Node 24.16.0 and 26.10.0 from conda-forge.
#
# A request that offers an upgrade (h2c, as `curl --http2` sends) may have a body. Node 24 passes
# that body to the `upgrade` event in `head`. Node 26 parses it into the request instead, so a
# server that declines the offer by replaying the headers and `head` loses the body. Output seen:
#
#   v24.16.0 head="bodyNEXT"
#   v26.10.0 head="NEXT"
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat >upgrade.cjs <<'JS'
const server = require('node:http').createServer();
server.on('upgrade', (request, socket, head) => {
  console.log(`${process.version} head=${JSON.stringify(String(head))}`);
  process.exit(0);
});
server.listen(0, '127.0.0.1', () => {
  const headers = 'host: a\r\nconnection: upgrade\r\nupgrade: h2c\r\ncontent-length: 4';
  const client = require('node:net').connect(server.address().port, '127.0.0.1');
  client.write(`PUT / HTTP/1.1\r\n${headers}\r\n\r\nbodyNEXT`);
});
JS

seen=$(for version in 24.16.0 26.10.0; do
  micromamba create --yes --quiet --prefix "$folder/$version" --channel conda-forge \
    "nodejs=$version" >/dev/null
  "$version/bin/node" upgrade.cjs
done)
echo "$seen"
[ "$seen" = 'v24.16.0 head="bodyNEXT"
v26.10.0 head="NEXT"' ]
