#!/bin/sh
# In Bun 1.5.0, util.isDeepStrictEqual (and assert.deepStrictEqual) finds two identical maps
# different if they have two keys that are equal objects. Node.js finds them equal.
#
# Output seen:
#   node: true, bun: false
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund bun@1.5.0
cat >equal.mjs <<'END'
import { isDeepStrictEqual } from 'node:util';
const make = () => new Map([[{}, 1], [{}, 2]]);
console.log(String(isDeepStrictEqual(make(), make())));
END
seen="node: $(node equal.mjs), bun: $(node_modules/.bin/bun equal.mjs)"
echo "$seen"
[ "$seen" = "node: true, bun: false" ]
