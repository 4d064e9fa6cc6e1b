#!/bin/sh
# Redis 8.8.0 cuts the index of LSET to 32 bits: on a list of three elements, LSET with the index
# 4294967296 overwrites the first one instead of failing. LINDEX treats that index as out of range.
#
# Output seen:
#   LSET: OK
#   LINDEX: []
#   list: X b c
set -eu
dir=$(mktemp -d)
trap '[ -z "${pid:-}" ] || kill "$pid"; rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --quiet --prefix "$dir/env" --override-channels \
  --channel conda-forge redis-server=8.8.0 >/dev/null
env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >log &
pid=$!
until grep -qs 'Ready to accept' log; do kill -0 "$pid" && sleep 0.1 || exit 1; done
cli() { env/bin/redis-cli -s "$dir/socket" "$@"; }
cli rpush list a b c >/dev/null
seen="LSET: $(cli lset list 4294967296 X)
LINDEX: [$(cli lindex list 4294967296)]
list: $(cli lrange list 0 -1 | xargs)"
echo "$seen"
[ "$seen" = "LSET: OK
LINDEX: []
list: X b c" ]
