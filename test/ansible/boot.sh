#!/usr/bin/env bash
#
# Boots host NAME at ADDRESS on the bridge "lan", and runs until it is killed. The host has no
# route to the outside. Its files are an overlay on the cached image.
set -euo pipefail
readonly name=$1 address=$2
readonly home=$TEST_WORK/$name root=$TEST_WORK/$name/root

mkdir -p "$home"/{upper,work,root}
mount -t overlay overlay -o "lowerdir=$TEST_IMAGE,upperdir=$home/upper,workdir=$home/work" "$root"

# As on a real host, Ansible logs in as an ordinary user and becomes root through sudo.
chroot "$root" useradd --create-home --password '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/admin"
install -D -m 644 "$TEST_WORK/key.pub" "$root/home/admin/.ssh/authorized_keys"
# The firewall must also keep open a port of sshd that Ansible does not use.
printf 'Port 22\nPort 2222\n' >"$root/etc/ssh/sshd_config.d/ports.conf"
echo "$name" >"$root/etc/hostname"
echo "127.0.0.1 localhost $name" >"$root/etc/hosts"
tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
# Starting chrony is the base role's job. Here it must run without the right to set the clock.
rm -f "$root"/etc/systemd/system/{multi-user.target.wants/chrony,chronyd}.service
echo 'DAEMON_OPTS="-x"' >"$root/etc/default/chrony"
sed -i /^ConditionCapability=/d "$root/lib/systemd/system/chrony.service"

ip netns add "$name"
ip link add "$name" type veth peer name eth0 netns "$name"
ip link set "$name" master lan up
ip -n "$name" address add "$address/24" dev eth0
ip -n "$name" link set eth0 up
ip -n "$name" link set lo up

# Each systemd needs a cgroup of its own: in the one unified hierarchy, or in the two hybrid ones.
for hierarchy in /sys/fs/cgroup/{.,systemd,unified}; do
  [ -e "$hierarchy/cgroup.procs" ] || continue
  mkdir -p "$hierarchy/${TEST_WORK##*/}/$name"
  echo $$ >"$hierarchy/${TEST_WORK##*/}/$name/cgroup.procs"
done

exec systemd-nspawn --directory "$root" --machine "$name" --boot --register=no --keep-unit \
  --link-journal=no --resolv-conf=off --console=passive --bind "$TEST_DEVICE" \
  --network-namespace-path "/run/netns/$name" --capability CAP_NET_ADMIN
