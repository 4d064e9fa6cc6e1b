#!/usr/bin/env bash
#
# npm 11.19.1 with uws-pack 20.0.8, on Node 20.20.2.
#
# uws-pack declares `engines.node >=22`, although it ships a working binary for Node 20. As an
# ordinary dependency, npm warns (EBADENGINE) and installs it. As an optional dependency, npm leaves
# it out without a word, even with --force. Output seen:
#
#   dependencies: installed, App is a function
#   optionalDependencies: missing, not mentioned by npm
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

if [[ $(node --version) != v20.* ]]; then
  micromamba create --yes --quiet --prefix "$folder/node" --channel conda-forge nodejs=20 >/dev/null
  PATH=$folder/node/bin:$PATH
fi
npm install --prefix tools --no-audit --no-fund --loglevel=error npm@11.19.1 >/dev/null

try() {
  mkdir "$folder/$1"
  cd "$folder/$1"
  echo "{\"$1\": {\"uws-pack\": \"20.0.8\"}}" >package.json
  node ../tools/node_modules/npm/bin/npm-cli.js install --force --no-audit --no-fund >log 2>&1
  if [ -d node_modules/uws-pack ]; then
    node -e "import('uws-pack').then((m) => console.log('$1: installed, App is a', typeof m.App))"
  elif grep -q uws-pack log; then
    echo "$1: missing, mentioned by npm"
  else
    echo "$1: missing, not mentioned by npm"
  fi
}

seen=$(try dependencies; try optionalDependencies)
echo "$seen"
[ "$seen" = 'dependencies: installed, App is a function
optionalDependencies: missing, not mentioned by npm' ]
