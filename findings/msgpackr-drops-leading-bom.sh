#!/bin/sh
# msgpackr 2.1.3 without its optional native module (so also in every browser) drops a leading
# U+FEFF from a string of more than 64 bytes. A shorter string keeps it. Long strings go to a
# TextDecoder that was created without `ignoreBOM`.
#
# Output seen:
#   64 bytes: kept
#   65 bytes: dropped
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts --omit=optional msgpackr@2.1.3
seen=$(node --input-type=module -e "
import { pack, unpack } from 'msgpackr';
for (const bytes of [64, 65]) {
  const text = '\ufeff' + 'x'.repeat(bytes - 3);
  const back = unpack(pack(text));
  const change = back === text.slice(1) ? 'dropped' : back;
  console.log(bytes + ' bytes:', back === text ? 'kept' : change);
}")
echo "$seen"
[ "$seen" = "64 bytes: kept
65 bytes: dropped" ]
