#!/usr/bin/env bash
# Runs in an emulated machine, whose changes to the file system are lost when it ends. It boots systemd as process 1 of a
# PID namespace that shares the machine's network and devices, and starts two nodes from the packaged unit. Their drop-ins
# only name the environment file and the log. Then it sends objects through each node, and prints what carried the shards.
#
#   unit.sh BINARY OBJECT_BYTES
set -eE
trap 'echo "failed in line $LINENO"; tail -n 30 /out/*.log' ERR
bytes=$2
install "$1" /usr/local/bin/objstore
export PATH=/usr/local/bin:/usr/bin:/usr/sbin
systemd-sysusers "$PWD/deploy/systemd/objstore.sysusers"
chmod 666 /dev/infiniband/uverbs* # as rdma-core's udev rules do
mkfs.ext4 -q /dev/vda
mkdir -p /data /etc/objstore /run/units /run/no-generators
mount /dev/vda /data
head -c "$bytes" /dev/urandom >/data/object

# Of the host's units only the targets are loaded, so that the boot starts no service and configures no device.
cp /lib/systemd/system/{sysinit,basic,multi-user,shutdown}.target /run/units
for n in 1 2; do
  cp deploy/systemd/objstore.service /run/units/n$n.service
  mkdir /run/units/n$n.service.d
  cat >/run/units/n$n.service.d/test.conf <<END
[Service]
EnvironmentFile=
EnvironmentFile=/etc/objstore/n$n.env
StandardOutput=append:/out/n$n.log
END
  install -d -o objstore -g objstore /data/n$n
  cat >/etc/objstore/n$n.env <<END
OBJSTORE_DIRS=/data/n$n
OBJSTORE_FLAGS="--name n$n --s3 10.77.0.1:90${n}0 --admin 10.77.0.1:90${n}1 --internode 10.77.0.1:90${n}2 --gossip 10.77.0.1:90${n}3"
OBJ_ROOT_ACCESS_KEY=unit-test
OBJ_ROOT_SECRET_KEY=secret-of-the-unit-test
OBJ_RDMA_INTERNODE=on
OBJ_RDMA_POOL_BYTES=128MiB
OBJ_S3_RDMA_BUFFER_BYTES=32MiB
OBJ_MEMORY_LIMIT_BYTES=256MiB
OBJ_DRIVE_BALLAST_BYTES=16MiB
OBJ_META_GROUPS=1
OBJ_META_ELECTION_TIMEOUT=4s
OBJ_DIAL_TIMEOUT=5s
OBJ_PUT_GRACE=10s
END
done

mount -t cgroup2 cgroup2 /sys/fs/cgroup
unshare --pid --fork --mount-proc env -i container=other SYSTEMD_UNIT_PATH=/run/units SYSTEMD_GENERATOR_PATH=/run/no-generators \
  /lib/systemd/systemd --unit=multi-user.target >/out/systemd.log 2>&1 &
unshare=$!
inside() { nsenter --pid=/proc/$unshare/ns/pid_for_children --mount=/proc/$unshare/ns/mnt "$@"; }

# await repeats a command until it succeeds, for two minutes of the machine's clock.
await() {
  local deadline=$((SECONDS + 120))
  until "$@" >/out/await.log 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*"; return 1; }
    sleep 0.5
  done
}
metrics() { curl -fsS -m 60 "http://10.77.0.1:90${1}1/metrics"; }
has_path() { metrics "$1" | grep '^objstore_rdma_paths{state="ready"} [1-9]'; }
token() { objstore cluster token --dir /data/n1 >/data/token; }
s3() {
  curl -fsS -m 120 --aws-sigv4 aws:amz:us-east-1:s3 -u unit-test:secret-of-the-unit-test -H x-amz-content-sha256:UNSIGNED-PAYLOAD "$@"
}

await test -S /run/systemd/private
await inside systemctl is-active multi-user.target
objstore init --env-file /etc/objstore/n1.env --bootstrap-expect 2 >/out/init.log 2>&1
inside systemctl start n1
await token
objstore init --env-file /etc/objstore/n2.env --join 10.77.0.1:9012 --token-file - </data/token >>/out/init.log 2>&1
inside systemctl start n2
for n in 1 2; do
  await has_path $n
  await curl -fsS "http://10.77.0.1:90${n}0/-/ready"
done

# The check before a restart passes beside a running node, and refuses an adapter that the machine lacks.
OBJSTORE_ENV_FILE=/etc/objstore/n1.env objstore config --service >/out/config.log 2>&1
{ cat /etc/objstore/n1.env && echo OBJ_RDMA_DEVICES=absent0; } >/etc/objstore/absent.env
OBJSTORE_ENV_FILE=/etc/objstore/absent.env objstore config --service 2>&1 | grep -q 'no device "absent0"'

s3 -X PUT http://10.77.0.1:9010/unit
for n in 1 2; do
  # A starved machine may send a shard over TCP, so each node sends several.
  for key in a b c; do
    s3 -T /data/object "http://10.77.0.1:90${n}0/unit/$key$n"
    s3 -o /data/received "http://10.77.0.1:90$((3 - n))0/unit/$key$n"
    cmp /data/object /data/received
  done
done
for n in 1 2; do
  echo "== n$n"
  inside grep -E '^(Name|Uid|VmPin|Cap|NoNewPrivs|Seccomp)' "/proc/$(inside systemctl show --value -p MainPID n$n)/status"
  metrics $n | grep -E '^objstore_shard_(bytes|fallback)_total'
done
