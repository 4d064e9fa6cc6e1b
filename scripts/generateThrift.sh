#!/usr/bin/env bash
#
# Generates the clients of schemas/thrift/orlop.thrift that the examples and the tests use:
#
#   scripts/generateThrift.sh [FOLDER]
#
# Replaces gen-nodejs/ and gen-py/ in FOLDER, by default examples/thrift. The pinned compiler is
# installed from conda-forge on first use, which needs micromamba. Only gen-nodejs/ is committed,
# because the type check and `npm test` use it, and must run with Node alone.
set -euo pipefail

readonly VERSION=0.22.0
readonly TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/orlop/thrift-compiler-$VERSION
root=$(cd "$(dirname "$0")/.." && pwd)
out=${1:-$root/examples/thrift}

if [ ! -e "$TOOLS/.complete" ]; then
  if ! command -v micromamba >/dev/null; then
    echo 'micromamba is missing; it installs the compiler. See https://mamba.readthedocs.io' >&2
    exit 1
  fi
  rm -rf "$TOOLS"
  micromamba create --yes --quiet --prefix "$TOOLS" --override-channels --channel conda-forge \
    "thrift-compiler=$VERSION"
  touch "$TOOLS/.complete"
fi

rm -rf "$out/gen-nodejs" "$out/gen-py"
"$TOOLS/bin/thrift" -strict -o "$out" --gen js:node,ts,es6 --gen py \
  "$root/schemas/thrift/orlop.thrift"
# The generated modules are CommonJS, unlike the rest of the repository.
echo '{ "type": "commonjs" }' >"$out/gen-nodejs/package.json"
rm "$out/gen-py/orlop/Cache-remote"
