#!/bin/sh
# Apache Thrift 0.24.0 for Node.js never sends the type of a TApplicationException: the constructor
# and `read` use the property `type`, but `write` looks for `code`. So a Python client cannot tell
# UNKNOWN_METHOD (1) or PROTOCOL_ERROR (7) from UNKNOWN (0), as it can with a Python server.
#
# Output seen:
#   written by Python: type 1, message no such method
#   written by Node.js: type 0, message no such method
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts thrift@0.24.0
micromamba create --yes --quiet --prefix ./python --override-channels --channel conda-forge \
  thrift=0.22.0 >/dev/null
node --no-deprecation -e "
const { Thrift, TBinaryProtocol, TBufferedTransport } = require('thrift');
const save = (bytes) => require('fs').writeFileSync('exception', bytes);
const output = new TBinaryProtocol(new TBufferedTransport(undefined, save));
const type = Thrift.TApplicationExceptionType.UNKNOWN_METHOD;
new Thrift.TApplicationException(type, 'no such method').write(output);
output.flush();"
seen=$(python/bin/python -c "
from thrift.protocol.TBinaryProtocol import TBinaryProtocol
from thrift.Thrift import TApplicationException as Error
from thrift.transport.TTransport import TMemoryBuffer
own = TMemoryBuffer()
Error(Error.UNKNOWN_METHOD, 'no such method').write(TBinaryProtocol(own))
for writer, data in ('Python', own.getvalue()), ('Node.js', open('exception', 'rb').read()):
    error = Error()
    error.read(TBinaryProtocol(TMemoryBuffer(data)))
    print(f'written by {writer}: type {error.type}, message {error.message}')")
echo "$seen"
[ "$seen" = "written by Python: type 1, message no such method
written by Node.js: type 0, message no such method" ]
