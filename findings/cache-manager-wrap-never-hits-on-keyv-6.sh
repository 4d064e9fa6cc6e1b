#!/bin/sh
# With a store of Keyv 6.2.0, `wrap` of cache-manager 7.2.9 calls its function every time, without
# an error, although `get` finds the value. It reads with `get(key, { raw: true })`, an option that
# Keyv 6 no longer has. The same program hits with Keyv 5.6.0.
#
# Output seen:
#   keyv loads: 1 get: 1
#   keyv6 loads: 3 get: 3
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
if ! node -e 'process.exit(parseInt(process.versions.node) >= 24 ? 0 : 1)'; then
  micromamba create --yes --quiet --prefix "$dir/node" --channel conda-forge nodejs=22 >/dev/null
  PATH=$dir/node/bin:$PATH
fi
npm install --silent --no-audit --no-fund --ignore-scripts \
  cache-manager@7.2.9 keyv@5.6.0 keyv6@npm:keyv@6.2.0
seen=$(node --input-type=module -e "
import { createCache } from 'cache-manager';
for (const name of ['keyv', 'keyv6']) {
  const { Keyv } = await import(name);
  const cache = createCache({ stores: [new Keyv()], ttl: 3600000 });
  let loads = 0;
  for (let n = 0; n < 3; n++) await cache.wrap('key', () => ++loads);
  console.log(name, 'loads:', loads, 'get:', await cache.get('key'));
}")
echo "$seen"
[ "$seen" = 'keyv loads: 1 get: 1
keyv6 loads: 3 get: 3' ]
