#!/bin/sh
# Redis 8.8.0: with OVERFLOW SAT, a BITFIELD SET of a value below a signed field's range stores the
# field's minimum, as documented. For a value near -2^63, which is as valid, it stores the maximum.
#
# Output seen (the value, and what an i8 field then holds):
#   -1000: -128
#   -9223372036854775000: -128
#   -9223372036854775808: 127
set -eu
dir=$(mktemp -d)
trap '[ -z "${pid:-}" ] || kill "$pid"; rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --quiet --prefix "$dir/env" --override-channels \
  --channel conda-forge redis-server=8.8.0 >/dev/null
env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >log &
pid=$!
until grep -qs 'Ready to accept' log; do kill -0 "$pid" && sleep 0.1 || exit 1; done
seen=$(for value in -1000 -9223372036854775000 -9223372036854775808; do
  stored=$(env/bin/redis-cli -s "$dir/socket" bitfield k overflow sat set i8 0 "$value" get i8 0)
  echo "$value: $(echo "$stored" | tail -n 1)"
done)
echo "$seen"
[ "$seen" = "-1000: -128
-9223372036854775000: -128
-9223372036854775808: 127" ]
