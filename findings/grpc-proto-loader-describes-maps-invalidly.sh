#!/bin/sh
# @grpc/proto-loader 0.8.1 (with protobufjs 7.6.6) makes invalid descriptors for a map field: the
# entry type of `map<string, int32> counts` must be named CountsEntry, and is named Counts. It also
# loses `proto3_optional`. @grpc/reflection serves these descriptors, and grpcurl 1.9.3 then refuses
# every method of the package with "incorrect implicit map entry name". The health.proto of
# grpc-health-check 2.1.0 has such a map.
#
# Output seen:
#   entry type: Counts
#   proto3_optional: false
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts @grpc/proto-loader@0.8.1 protobufjs@7.6.6
echo 'syntax = "proto3"; package p;
message M { map<string, int32> counts = 1; optional int32 limit = 2; }' >m.proto
seen=$(node -e "
const { FileDescriptorProto } = require('protobufjs/ext/descriptor');
const [bytes] = require('@grpc/proto-loader').loadSync('m.proto')['p.M'].fileDescriptorProtos;
const [message] = FileDescriptorProto.decode(bytes).messageType;
console.log('entry type:', message.nestedType[0].name);
console.log('proto3_optional:', String(message.field[1].proto3Optional));")
echo "$seen"
[ "$seen" = "entry type: Counts
proto3_optional: false" ]
