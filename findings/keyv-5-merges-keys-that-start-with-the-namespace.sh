#!/bin/sh
# Keyv 5.6.0 does not add its namespace to a key that already starts with it. So in the namespace
# `user`, the distinct keys `7` and `user:7` are one entry, and a write of one overwrites the other.
#
# Output seen:
#   get 7: second
#   stored keys: user:7
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts keyv@5.6.0
seen=$(node --input-type=module -e "
import { Keyv } from 'keyv';
const store = new Map();
const keyv = new Keyv({ store, namespace: 'user' });
await keyv.set('7', 'first');
await keyv.set('user:7', 'second');
console.log('get 7:', await keyv.get('7'));
console.log('stored keys:', ...store.keys());")
echo "$seen"
[ "$seen" = 'get 7: second
stored keys: user:7' ]
