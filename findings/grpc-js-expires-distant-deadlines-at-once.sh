#!/bin/sh
# A @grpc/grpc-js 1.14.7 server truncates `grpc-timeout` to 32 bits of milliseconds. A valid timeout
# of 30 days (720H) becomes negative, and a handler that takes 200 ms gets DEADLINE_EXCEEDED (4).
#
# Output seen:
#   24H: grpc-status 0
#   720H: grpc-status 4
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts @grpc/grpc-js@1.14.7
seen=$(node --no-warnings -e "
const { Server, ServerCredentials } = require('@grpc/grpc-js');
const server = new Server();
const same = (bytes) => bytes;
const handle = (call, send) => setTimeout(() => send(null, call.request), 200);
server.register('/p.S/M', handle, same, same, 'unary');
server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), async (_, port) => {
  const session = require('http2').connect('http://127.0.0.1:' + port);
  for (const timeout of ['24H', '720H']) {
    const headers = { ':method': 'POST', ':path': '/p.S/M', 'content-type': 'application/grpc' };
    const stream = session.request({ ...headers, 'grpc-timeout': timeout }).end(Buffer.alloc(5));
    const code = await new Promise((resolve) => {
      const read = (fields) => 'grpc-status' in fields && resolve(fields['grpc-status']);
      stream.on('response', read).on('trailers', read).resume();
    });
    console.log(timeout + ': grpc-status ' + code);
  }
  process.exit();
});")
echo "$seen"
[ "$seen" = "24H: grpc-status 0
720H: grpc-status 4" ]
