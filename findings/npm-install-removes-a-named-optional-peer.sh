#!/bin/sh
# In a package that lists `ms` as an optional peer, `npm install ms@2.1.3` of npm 11.19.1 installs
# it the first time. The same command then removes it, and a third run leaves it missing. All three
# succeed.
#
# Output seen:
#   run 1: installed
#   run 2: missing
#   run 3: missing
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund --ignore-scripts --prefix tools npm@11.19.1
mkdir app
cd app
echo '{"peerDependencies":{"ms":"*"},"peerDependenciesMeta":{"ms":{"optional":true}}}' >package.json
seen=$(for run in 1 2 3; do
  node ../tools/node_modules/npm/bin/npm-cli.js install --silent --no-audit --no-fund ms@2.1.3
  if [ -d node_modules/ms ]; then echo "run $run: installed"; else echo "run $run: missing"; fi
done)
echo "$seen"
[ "$seen" = 'run 1: installed
run 2: missing
run 3: missing' ]
