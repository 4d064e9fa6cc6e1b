#!/bin/sh
# The Monitor of redis-py 7.4.0 drops every argument after one that ends in a backslash, although
# Redis 8.8.0 sends them all. It returns a quote and spaces in their place.
#
# Output seen:
#   <SET folder reports EX 60>
#   <SET folder reports\"   >
set -eu
dir=$(mktemp -d)
trap '[ -z "${pid:-}" ] || kill "$pid"; rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --quiet --prefix "$dir/env" --override-channels \
  --channel conda-forge redis-server=8.8.0 redis-py=7.4.0 python=3.13 >/dev/null
env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >log &
pid=$!
until grep -qs 'Ready to accept' log; do kill -0 "$pid" && sleep 0.1 || exit 1; done
cat >monitor.py <<'END'
import redis
client, watcher = (redis.Redis(unix_socket_path='socket') for _ in range(2))
client.ping()
with watcher.monitor() as monitor:
    for value in ['reports', 'reports\\']:
        client.set('folder', value, ex=60)
        print(f"<{monitor.next_command()['command']}>")
END
seen=$(env/bin/python monitor.py)
printf '%s\n' "$seen"
[ "$seen" = '<SET folder reports EX 60>
<SET folder reports\"   >' ]
