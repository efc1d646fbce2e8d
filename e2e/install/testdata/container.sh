#!/bin/sh
# Boots systemd in a throwaway root file system. The caller provides new mount, PID, network, IPC and UTS namespaces.
#
#   container.sh SCRATCH CGROUP FILES
#
# SCRATCH is an empty folder, CGROUP an empty cgroup v2 folder, and FILES a folder that appears read-only as /srv.
set -eu
scratch=$1 cgroup=$2 files=$3
umask 022

mount -t tmpfs scratch "$scratch"
mkdir "$scratch/root"
mount -t tmpfs -o mode=755 root "$scratch/root"
cd "$scratch/root"
mkdir -p dev etc/systemd/system home mnt proc run srv sys var/log
mkdir -m 1777 tmp var/tmp

for folder in usr var/lib/dpkg; do
  mkdir -p "$folder" "../upper/$folder" "../overlay/$folder"
  mount -t overlay -o "lowerdir=/$folder,upperdir=../upper/$folder,workdir=../overlay/$folder" overlay "$folder"
done
for folder in bin lib lib64 sbin; do
  [ ! -e "usr/$folder" ] || ln -s "usr/$folder" "$folder"
done
mount -t tmpfs -o mode=755 local usr/local
mount --bind -o ro "$files" srv

# Of the host's units only the targets remain, so that the boot starts no service and configures no device.
find usr/lib/systemd/system -mindepth 1 -maxdepth 1 ! -name '*.target' -exec rm -r {} +
rm -rf usr/lib/systemd/system-generators

cp -a /etc/alternatives /etc/ld.so.cache etc/
grep -v ^objstore: /etc/passwd >etc/passwd
grep -v ^objstore: /etc/group >etc/group
echo '127.0.0.1 localhost' >etc/hosts

for device in null zero random urandom; do
  touch "dev/$device"
  mount --bind "/dev/$device" "dev/$device"
done
mount --rbind dev dev
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
ip link set lo up

echo 0 >"$cgroup/cgroup.procs"
mkdir host
pivot_root . host
umount -l /host
exec unshare --cgroup sh -ec '
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  exec env -i container=other setpriv --bounding-set=-sys_boot,-sys_module,-sys_time,-mknod /lib/systemd/systemd --unit=multi-user.target'
