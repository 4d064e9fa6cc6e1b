#!/bin/sh
# Usage: inspect.sh DEVICE MOUNT_POINT REQUIRE_ZEROS
#
# Prints "empty", "formatted" (by this role) or "mounted". Fails if formatting or mounting the
# device could destroy or hide data. It only reads.
set -eu
device=$1 mount_point=$2 require_zeros=$3

refuse() {
  echo "disk_device $device $1. It was not changed." >&2
  exit 1
}

tag() { blkid --probe --match-tag "$1" --output value "$device" || true; }

[ -b "$device" ] || refuse 'is not a block device'

if mountpoint -q "$mount_point"; then
  [ "$(mountpoint -d "$mount_point")" = "$(mountpoint -x "$device")" ] ||
    refuse "cannot be mounted: another device is mounted on $mount_point"
  [ "$(tag TYPE)" = ext4 ] || refuse 'is mounted, but is not ext4: unset disk_device'
  echo mounted
  exit
fi

if [ -d "$mount_point" ] && [ -n "$(ls -A "$mount_point")" ]; then
  refuse "would hide the files in $mount_point"
fi

[ -z "$(findmnt --noheadings --source "$device")" ] || refuse 'is mounted elsewhere'

if [ "$(tag TYPE)" = ext4 ] && [ "$(tag LABEL)" = orlop ]; then
  echo formatted
  exit
fi

signatures=$(wipefs --no-act --noheadings --output TYPE "$device")
[ -z "$signatures" ] || refuse "holds data ($(echo "$signatures" | sort -u | xargs))"

# Raw data and plain dm-crypt volumes have no signature.
if [ "$require_zeros" = true ]; then
  size=$(blockdev --getsize64 "$device")
  cmp --silent --bytes "$size" "$device" /dev/zero || refuse 'holds data (it is not all zeros)'
fi
echo empty
