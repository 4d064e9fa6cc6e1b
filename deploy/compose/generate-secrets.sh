#!/bin/sh
# Writes the secrets of compose.yaml into node/, prometheus/ and grafana/ of the given directory.
# Secrets that exist are kept.
set -eu
cd "$1"
umask 027

for file in node/auth-token node/cluster-key grafana/admin-password; do
  [ -s "$file" ] || head -c 32 /dev/urandom | base64 >"$file"
done

if [ ! -s prometheus/api-key ]; then
  [ ! -e node/users.yaml ] || orlop user remove prometheus --users-file node/users.yaml || true
  orlop user add prometheus --role monitor --users-file node/users.yaml >prometheus/api-key
fi
chmod 640 node/users.yaml
