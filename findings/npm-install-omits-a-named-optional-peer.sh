#!/bin/sh
# In a package that lists `ms` as an optional peer, `npm install ms@2.1.3` of npm 11.19.1 succeeds
# but does not install it. With `--no-save`, the same command does.
#
# Output seen:
#   ms@2.1.3: missing
#   --no-save ms@2.1.3: installed
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts --prefix tools npm@11.19.1
try() {
  rm -rf app && mkdir app
  echo '{"peerDependencies":{"ms":"*"},"peerDependenciesMeta":{"ms":{"optional":true}}}' \
    >app/package.json
  (cd app && node ../tools/node_modules/npm/bin/npm-cli.js install --silent --no-audit "$@")
  if [ -d app/node_modules/ms ]; then echo "$*: installed"; else echo "$*: missing"; fi
}
seen=$(try ms@2.1.3 && try --no-save ms@2.1.3)
echo "$seen"
[ "$seen" = 'ms@2.1.3: missing
--no-save ms@2.1.3: installed' ]
