#!/usr/bin/env bash
# Prints the path of the pinned grpcurl, and installs it from conda-forge on first use.
set -euo pipefail

readonly VERSION=1.9.3
readonly TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/orlop/grpcurl-$VERSION

if [ ! -e "$TOOLS/.complete" ]; then
  if ! command -v micromamba >/dev/null; then
    echo 'micromamba is missing; it installs grpcurl. See https://mamba.readthedocs.io' >&2
    exit 1
  fi
  rm -rf "$TOOLS"
  micromamba create --yes --quiet --prefix "$TOOLS" --override-channels --channel conda-forge \
    "grpcurl=$VERSION" >&2
  touch "$TOOLS/.complete"
fi
echo "$TOOLS/bin/grpcurl"
