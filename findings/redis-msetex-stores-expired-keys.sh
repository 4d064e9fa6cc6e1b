#!/bin/sh
# Redis 8.8.0: with an expiry time in the past, SET stores nothing, but MSETEX stores the key.
# DBSIZE counts it and MEMORY USAGE gives its size until it is read or swept. Each case runs in one
# transaction, so that the background sweep cannot come between the commands.
#
# Output seen (DBSIZE, MEMORY USAGE, EXISTS):
#   SET: 0,,0
#   MSETEX: 1,40,0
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
after() {
  printf '%s\n' multi "$1" dbsize 'memory usage k' 'exists k' exec | cli | tail -n 3 | paste -sd,
}
seen="SET: $(after 'set k v pxat 1')
MSETEX: $(after 'msetex 1 k v pxat 1')"
echo "$seen"
[ "$seen" = "SET: 0,,0
MSETEX: 1,40,0" ]
