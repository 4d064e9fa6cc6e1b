#!/bin/sh
# Keyv 5.6.0 offers `iterator()` only if the adapter's `opts.dialect` or `opts.url` names one of
# seven databases, even though the adapter implements `iterator`. With another dialect and no
# `opts.url`, which the adapter's type does not require, the constructor throws a TypeError.
#
# Output seen:
#   {"dialect":"redis"} function
#   {"dialect":"custom","url":"custom://host"} undefined
#   {"dialect":"custom"} TypeError
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts keyv@5.6.0
seen=$(node --input-type=module -e "
import Keyv from 'keyv';
const methods = { get() {}, set() {}, delete() {}, clear() {}, on() {}, async *iterator() {} };
const custom = { dialect: 'custom' };
for (const opts of [{ dialect: 'redis' }, { ...custom, url: 'custom://host' }, custom]) {
  let outcome;
  try {
    outcome = typeof new Keyv({ store: { ...methods, opts } }).iterator;
  } catch (error) {
    outcome = error.name;
  }
  console.log(JSON.stringify(opts), outcome);
}")
echo "$seen"
[ "$seen" = '{"dialect":"redis"} function
{"dialect":"custom","url":"custom://host"} undefined
{"dialect":"custom"} TypeError' ]
