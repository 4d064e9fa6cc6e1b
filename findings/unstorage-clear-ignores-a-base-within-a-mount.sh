#!/bin/sh
# In unstorage 1.17.6, `clear(base)` clears only the mounts at or below `base`. For a base within a
# mount it resolves and deletes nothing, although `getKeys(base)` lists the keys. So `clear()` of a
# `prefixStorage` does nothing either.
#
# Output seen:
#   after clear(base): users:7
#   after clear() of a prefixStorage: users:7
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
echo '{}' >package.json
npm install --silent --no-audit --no-fund --ignore-scripts unstorage@1.17.6
seen=$(node --input-type=module -e "
import { createStorage, prefixStorage } from 'unstorage';
const storage = createStorage();
await storage.setItem('users:7', 'Ada');
await storage.clear('users');
console.log('after clear(base):', ...(await storage.getKeys('users')));
await prefixStorage(storage, 'users').clear();
console.log('after clear() of a prefixStorage:', ...(await storage.getKeys('users')));")
echo "$seen"
[ "$seen" = 'after clear(base): users:7
after clear() of a prefixStorage: users:7' ]
