#!/bin/sh
# pino-syslog 4.0.0 writes the priority <NaN>, which is not syslog, if pino logs its levels as
# labels (the `formatters.level` option). It reports no error. It also drops the milliseconds of
# every timestamp, although RFC 5424 allows them.
#
# Output seen, for the time 06:00:00.123:
#   number: <134>1 2026-12-27T06:00:00Z
#   label: <NaN>1 2026-12-27T06:00:00Z
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts pino@10.4.0 pino-syslog@4.0.0
header() {
  node -e "require('pino')({ timestamp: () => ',\"time\":1798351200123', $1 }).info('x')" |
    node_modules/.bin/pino-syslog | cut -d ' ' -f 1,2
}
seen="number: $(header '')
label: $(header 'formatters: { level: (level) => ({ level }) }')"
echo "$seen"
[ "$seen" = "number: <134>1 2026-12-27T06:00:00Z
label: <NaN>1 2026-12-27T06:00:00Z" ]
