package install

// checkSandbox runs a node with two drives under the packaged unit. The container's mounts are private, so a restriction that
// gave the node its own mount table would hide the drive that is mounted late.
func checkSandbox(c *container) {
	c.run(managers()[0].install, "/srv/new")
	// The scale is 0 to 100. Without its sandbox, the node's unit scores 90.
	c.run("systemd-analyze security --threshold=40 objstore.service objstore-backup.service")

	// One drive is in a home folder, and S3 is on a privileged port.
	const late, ready = "/home/drive2", "objstore healthcheck --endpoint http://127.0.0.1:80"
	c.run(`mkdir /mnt/drive1 /mnt/shelf $1
		for drive in /mnt/drive1 $1; do mount -t tmpfs drive $drive; chown objstore: $drive; done
		printf 'OBJSTORE_DIRS="%s"\nOBJSTORE_FLAGS="%s"\n' "/mnt/drive1 $1" "$2" >>/etc/objstore/objstore.env
		objstore init --bootstrap-expect 1
		mount --move $1 /mnt/shelf
		sed -i s/:9100/:80/ /etc/objstore/objstore.env
		mkdir /etc/systemd/system/objstore.service.d
		printf '[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n' >/etc/systemd/system/objstore.service.d/port.conf
		systemctl daemon-reload
		systemctl start objstore
		curl -fsS http://127.0.0.1:80/-/live`, late, addresses)
	pid := c.property("MainPID")
	c.expect(`grep -E '^(CapEff|CapBnd|NoNewPrivs|Seccomp):' /proc/`+pid+`/status | tr -d '\t'`,
		"CapEff:0000000000000400\nCapBnd:0000000000006400\nNoNewPrivs:1\nSeccomp:2")

	const inUse = `curl -fsS http://127.0.0.1:9001/metrics | grep '^objstore_drive_capacity_bytes.*` + late + `'`
	c.run("! " + inUse)
	c.run("mount --move /mnt/shelf $1", late)
	c.await(inUse)
	c.await(ready)
	c.await("objstore admin info --dir /mnt/drive1 | grep ^HEALTHY")

	// The node notices that a drive is unmounted.
	c.run("umount --lazy $1; ! grep $1 /proc/$2/mounts", late, pid)
	c.await("objstore admin info --dir /mnt/drive1 | grep '" + late + " was removed, moved or unmounted'")
	c.expect("systemctl show --value -p MainPID objstore", pid)
}

// checkBackupTimer takes backups with the packaged service, and leaves its timer enabled.
func checkBackupTimer(c *container) {
	const key = "--key-file /etc/objstore/backup.key.pub"
	c.run(`objstore admin backup keygen /tmp/backup.key
		install -m 644 /tmp/backup.key.pub /etc/objstore/`)
	verify := func(folder string) {
		c.Helper()
		c.expect(`stat -c '%U %a' `+folder+`/*.backup | sort -u`, "objstore 600")
		c.run(`for file in $1/*; do objstore admin backup verify $file --key-file /tmp/backup.key --dir /mnt/drive1; done`, folder)
	}

	// The timer's stamp says that it last ran long ago, so it makes up for that.
	c.run(`mkdir -p /var/lib/systemd/timers /run/systemd/system/objstore-backup.timer.d
		touch -d yesterday /var/lib/systemd/timers/stamp-objstore-backup.timer
		printf '[Timer]\nRandomizedDelaySec=0\nAccuracySec=1ms\n' >/run/systemd/system/objstore-backup.timer.d/now.conf
		systemctl daemon-reload
		systemctl enable --now objstore-backup.timer`)
	c.await(`systemctl show --value -p ExecMainExitTimestamp objstore-backup.service | grep .`)
	// From here on, the full hour must not start a backup beside the test's.
	c.run(`printf '[Timer]\nOnCalendar=\nOnActiveSec=1y\n' >/run/systemd/system/objstore-backup.timer.d/now.conf
		systemctl daemon-reload`)
	c.await("! systemctl show --value -p ActiveState objstore-backup.service | grep activating")
	c.expect("systemctl show --value -p Result objstore-backup.service; stat -c '%U %a' /var/backups/objstore", "success\nobjstore 700")
	verify("/var/backups/objstore")

	// A bare mount point receives no backup, and a mounted one does.
	c.run("rm -r /var/backups/objstore; mkdir /var/backups/objstore; ! systemctl start objstore-backup")
	c.expect("stat -c %U /var/backups/objstore; ls -A /var/backups/objstore", "root")
	c.run(`mkdir /home/remote; mount -t tmpfs -o uid=objstore,mode=700 remote /home/remote
		sed -i "s|^#OBJSTORE_BACKUP_FLAGS=.*|OBJSTORE_BACKUP_FLAGS='/home/remote $1'|" /etc/objstore/objstore.env
		systemctl start objstore-backup`, key)
	verify("/home/remote")
}
