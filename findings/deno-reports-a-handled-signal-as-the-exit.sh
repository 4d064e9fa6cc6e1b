#!/bin/sh
# In Deno 2.8.0, a child of node:child_process that handles the signal from child.kill and exits
# with 0 is reported as killed by that signal, without an exit code. Node.js reports the code.
#
# Output seen:
#   node: 0 null, deno: null SIGTERM
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund deno@2.8.0
cat >stop.mjs <<'END'
import { spawn } from 'node:child_process';
const child = spawn('sh', ['-c', 'trap "exit 0" TERM; echo ready; while :; do sleep 0.1; done']);
child.stdout.once('data', () => child.kill('SIGTERM'));
child.on('exit', (code, signal) => console.log(`${code} ${signal}`));
END
seen="node: $(node stop.mjs), deno: $(node_modules/.bin/deno run --allow-all stop.mjs)"
echo "$seen"
[ "$seen" = "node: 0 null, deno: null SIGTERM" ]
