#!/usr/bin/env bash
#
# Runs the playbooks against four Debian hosts under systemd-nspawn. Needs root on Debian or Ubuntu,
# and a built package. Arguments go to Vitest. The tests build on each other, so the first failure
# ends the run, unless BAIL=0 is set. SUITE=aws uses the inventory of the AWS templates.
#
# The tests run in their own process, mount and network namespaces. When they end, for whatever
# reason, the kernel therefore removes every process, mount and interface that they made.
set -euo pipefail
cd "$(dirname "$0")/../.."
source test/ansible/tools.sh

# Raise the number after a change to PACKAGES.
readonly IMAGE=$CACHE/bookworm-1
readonly PACKAGES=(
  systemd systemd-sysv dbus udev kmod openssh-server sudo python3 python3-apt iproute2 procps
  ca-certificates xz-utils nftables chrony
)

install_packages() {
  local missing=()
  command -v debootstrap >/dev/null || missing+=(debootstrap debian-archive-keyring)
  command -v systemd-nspawn >/dev/null || missing+=(systemd-container)
  command -v ssh >/dev/null || missing+=(openssh-client)
  command -v ip >/dev/null || missing+=(iproute2)
  if [ ${#missing[@]} -eq 0 ]; then return; fi
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -q
  apt-get install -qy --no-install-recommends "${missing[@]}"
}

build_image() {
  if [ -d "$IMAGE" ]; then return; fi
  echo "building $IMAGE"
  rm -rf --one-file-system "$IMAGE.partial"
  local IFS=,
  unshare --mount debootstrap --variant=minbase --include="${PACKAGES[*]}" bookworm \
    "$IMAGE.partial" >"$IMAGE.log" 2>&1 || fail "debootstrap failed; see $IMAGE.log"
  mv "$IMAGE.partial" "$IMAGE"
}

# Loop devices and cgroups belong to no namespace, so they are removed here.
clean_up() {
  set +e
  if [ -n "${tests:-}" ]; then kill -KILL "$tests" 2>/dev/null && wait "$tests"; fi
  if [ -n "${device:-}" ]; then losetup --detach "$device"; fi
  for cgroup in /sys/fs/cgroup/{.,systemd,unified}/"${work##*/}"; do
    # A cgroup is busy until the kernel has ended its processes.
    for _ in {1..30}; do
      [ -d "$cgroup" ] || break
      find "$cgroup" -depth -type d -delete 2>/dev/null || sleep 1
    done
  done
  rm -rf --one-file-system "$work"
}

[ "$(id -u)" -eq 0 ] || fail 'the Ansible tests need root, to start hosts in namespaces'
install_packages
build_image

work=$(mktemp -d /var/tmp/orlop-ansible-XXXXXX)
trap clean_up EXIT
trap 'exit 130' INT TERM
node scripts/packServer.mjs --cpu "$(node -p process.arch)" --out "$work"
truncate --size 512M "$work/disk"
device=$(losetup --find --show "$work/disk") || fail 'the Ansible tests need a free loop device'

export TEST_IMAGE=$IMAGE TEST_WORK=$work TEST_DEVICE=$device
# The shell stays as process 1, to reap orphans.
unshare --pid --fork --kill-child --mount-proc --net \
  bash -c 'node_modules/.bin/vitest run "$@"; exit' \
  bash "test/ansible/${SUITE:-playbooks}" --bail "${BAIL:-1}" --reporter verbose "$@" &
tests=$!
status=0
wait "$tests" || status=$?
tests=
exit "$status"
