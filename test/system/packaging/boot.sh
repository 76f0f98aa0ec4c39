#!/bin/sh
# Boots systemd in new namespaces on a copy-on-write overlay of the root file system, so that packages installed there do not
# affect the host. Requires root. The first argument is an empty directory.
set -e
directory=$1
root=$directory/root
if [ -z "$2" ]; then
  # Use a dedicated cgroup, so that systemd cannot see or move the host's processes.
  mount --make-rprivate /
  mkdir "$directory/cgroup" "$directory/layers" "$root"
  mount -t cgroup2 cgroup2 "$directory/cgroup"
  mkdir "$directory/cgroup/${directory##*/}"
  echo $$ >"$directory/cgroup/${directory##*/}/cgroup.procs"
  umount "$directory/cgroup"
  mount -t tmpfs tmpfs "$directory/layers"
  mkdir "$directory/layers/upper" "$directory/layers/work"
  mount -t overlay overlay -o "lowerdir=/,upperdir=$directory/layers/upper,workdir=$directory/layers/work" "$root"
  exec unshare --cgroup --pid --net --uts --ipc --mount --fork --kill-child "$0" "$directory" inside
fi

ip link set lo up
cd "$root"
mount -t proc proc proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
# Mount tmpfs on these directories, so that images are not stored on the overlay.
for each in dev run tmp srv var/lib/ciruela; do
  mkdir -p "$each"
  mount -t tmpfs -o mode=755 tmpfs "$each"
done
chmod 1777 tmp
for each in null zero full random urandom tty; do
  touch "dev/$each"
  mount --bind "/dev/$each" "dev/$each"
done
ln -s /proc/self/fd dev/fd
ln -s pts/ptmx dev/ptmx
# Disable all services inherited from the host.
rm -rf lib/systemd/system/*.wants etc/systemd/system/* usr/sbin/policy-rc.d
mkdir run/old
pivot_root . run/old
umount -l /run/old
export container=test
exec /lib/systemd/systemd --system --unit=systemd-journald.service
