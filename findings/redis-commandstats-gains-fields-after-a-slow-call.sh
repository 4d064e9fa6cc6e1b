#!/bin/sh
# In Redis 8.8.0 the fields of a line of INFO commandstats depend on timing: a command gains three
# more once one of its calls has entered the slow log, and keeps them after SLOWLOG RESET.
#
# Output seen, without the first five fields of each line:
#   before a slow call: []
#   after a slow call: [slowlog_count,slowlog_time_ms_sum,slowlog_time_ms_max]
#   after SLOWLOG RESET: [slowlog_count,slowlog_time_ms_sum,slowlog_time_ms_max]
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
fields() { cli info commandstats | grep '^cmdstat_get:' | sed 's/=[^,]*//g' | cut -d, -f6-; }
get_with_threshold() { cli config set slowlog-log-slower-than "$1" && cli get key; }
get_with_threshold -1 >/dev/null
before=$(fields)
get_with_threshold 0 >/dev/null
after=$(fields)
cli slowlog reset >/dev/null
seen="before a slow call: [$before]
after a slow call: [$after]
after SLOWLOG RESET: [$(fields)]"
echo "$seen"
[ "$seen" = "before a slow call: []
after a slow call: [slowlog_count,slowlog_time_ms_sum,slowlog_time_ms_max]
after SLOWLOG RESET: [slowlog_count,slowlog_time_ms_sum,slowlog_time_ms_max]" ]
