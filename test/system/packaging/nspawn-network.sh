#!/bin/bash
# nspawn-network.sh DIRECTORY starts a private network with its own namespaces and cgroup. Killing it ends all of its machines.
# Inside it, writing "NAME N" to /run/boot boots DIRECTORY/NAME at the address 10.88.0.1N. Requires root.
set -e
directory=$1
case $2 in
  '')
    mount --make-rprivate /
    mkdir "$directory/cgroup"
    mount -t cgroup2 cgroup2 "$directory/cgroup"
    mkdir "$directory/cgroup/${directory##*/}"
    echo $$ >"$directory/cgroup/${directory##*/}/cgroup.procs"
    umount "$directory/cgroup"
    exec unshare --cgroup --net --mount --pid --ipc --uts --fork --kill-child --mount-proc "$0" "$directory" inside ;;
  inside)
    mount -t tmpfs tmpfs /run
    umount -R /sys/fs/cgroup
    mount -t sysfs -o ro sysfs /sys
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mount --bind -o ro /proc/sys /proc/sys
    mount --bind "$directory/hosts" /etc/hosts
    mount --bind /dev/null /etc/resolv.conf
    mkdir /sys/fs/cgroup/init
    echo $$ >/sys/fs/cgroup/init/cgroup.procs
    ip link set lo up
    ip link add lan up type bridge
    ip address add 10.88.0.1/24 dev lan
    mkfifo /run/boot
    echo ready
    # A process that enters the namespaces stays in its own cgroup, so this one starts the machines.
    while read -r name number; do "$0" "$directory" boot "$name" "$number" & done <>/run/boot ;;
  boot)
    root=$directory/$3
    if [ ! -d "$root" ]; then
      cp -ax "$directory/template" "$root"
      echo "$3" >"$root/etc/hostname"
      rm -f "$root/etc/machine-id" "$root/var/lib/dbus/machine-id"
      systemd-machine-id-setup --root="$root" >/dev/null 2>&1
      printf '[Match]\nName=host0\n[Network]\nAddress=10.88.0.1%s/24\nLinkLocalAddressing=no\n' "$4" >"$root/etc/systemd/network/10-host0.network"
      # Debian's installer maps a machine's own name to a loopback address.
      sed "s/^.* $3\$/127.0.1.1 $3/" "$directory/hosts" >"$root/etc/hosts"
    fi
    mkdir -p "/sys/fs/cgroup/$3"
    echo $$ >"/sys/fs/cgroup/$3/cgroup.procs"
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --boot --directory "$root" --machine "$3" --register=no --keep-unit \
      --network-bridge=lan --resolv-conf=off --timezone=off --link-journal=no --console=passive </dev/null ;;
esac
