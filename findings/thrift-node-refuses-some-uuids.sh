#!/bin/sh
# A Thrift `uuid` is any 16 bytes, but Apache Thrift 0.24.0 for Node.js passes them through the
# `uuid` package, which accepts only the versions and the variant of RFC 9562. It throws even when
# it only skips the field. So a peer that adds a uuid field, which should be a compatible change,
# breaks an older Node.js reader for some values, such as the GUID of COM's IUnknown.
#
# Output seen:
#   TBinaryProtocol 00112233445546778899aabbccddeeff: skipped
#   TBinaryProtocol 0000000000000000c000000000000046: Stringified UUID is invalid
#   TCompactProtocol 00112233445546778899aabbccddeeff: skipped
#   TCompactProtocol 0000000000000000c000000000000046: Stringified UUID is invalid
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts thrift@0.24.0 uuid@14.0.3
seen=$(node -e "
const thrift = require('thrift');
// The header of field 1 with the type uuid.
const headers = { TBinaryProtocol: '100001', TCompactProtocol: '1d' };
for (const [name, header] of Object.entries(headers)) {
  for (const uuid of ['00112233445546778899aabbccddeeff', '0000000000000000c000000000000046']) {
    const struct = Buffer.from(header + uuid + '00', 'hex');
    let outcome = 'skipped';
    try {
      new thrift[name](new thrift.TFramedTransport(struct)).skip(thrift.Thrift.Type.STRUCT);
    } catch (error) {
      outcome = error.message;
    }
    console.log(name, uuid + ':', outcome);
  }
}")
echo "$seen"
[ "$seen" = "TBinaryProtocol 00112233445546778899aabbccddeeff: skipped
TBinaryProtocol 0000000000000000c000000000000046: Stringified UUID is invalid
TCompactProtocol 00112233445546778899aabbccddeeff: skipped
TCompactProtocol 0000000000000000c000000000000046: Stringified UUID is invalid" ]
