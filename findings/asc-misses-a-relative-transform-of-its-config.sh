#!/bin/sh
# AssemblyScript 0.28.20 cannot load a transform that the asconfig.json of the current folder names
# by a relative path: it drops the "./", and then looks for a package. The same path works on the
# command line, and when --config is absolute.
#
# Output seen:
#   config: FAILURE Cannot find module 'tools/hello.mjs' | absolute config: ran | flag: ran
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund assemblyscript@0.28.20
mkdir tools
echo 'export function one(): i32 { return 1; }' >index.ts
echo 'export default class { afterCompile() { console.log("ran"); } }' >tools/hello.mjs
compile() { node_modules/.bin/asc index.ts -o index.wasm --noColors "$@" 2>&1 | head -1; }
flag=$(compile --transform ./tools/hello.mjs)
echo '{ "options": { "transform": ["./tools/hello.mjs"] } }' >asconfig.json
seen="config: $(compile) | absolute config: $(compile --config "$dir/asconfig.json") | flag: $flag"
echo "$seen"
failure="FAILURE Cannot find module 'tools/hello.mjs'"
[ "$seen" = "config: $failure | absolute config: ran | flag: ran" ]
