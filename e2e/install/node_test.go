package install

import "strings"

const (
	// addresses are the flags of the node under test. S3 is not on its default port, so a node that lost them is noticed.
	addresses = "--s3 127.0.0.1:9100 --admin 127.0.0.1:9001 --internode 127.0.0.1:9002 --gossip 127.0.0.1:7946"
	endpoint  = "http://127.0.0.1:9100"
	rootKey   = "OBJ_ROOT_ACCESS_KEY=install-test OBJ_ROOT_SECRET_KEY=secret-of-the-install-test"
	nodeReady = "objstore healthcheck --endpoint " + endpoint

	// s3 defines a shell function that sends a signed request.
	s3 = `s3() { curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u install-test:secret-of-the-install-test -H x-amz-content-sha256:UNSIGNED-PAYLOAD "$@"; }; `
	// files are stored as an inline object, a small shard and a large shard.
	files = "/etc/passwd /usr/bin/env /usr/bin/bash"
)

// storeFiles uploads the files as alice.
func (c *container) storeFiles() {
	c.Helper()
	c.runAs("alice", s3+`s3 -X PUT `+endpoint+`/files; mkdir sent; cp `+files+` sent
		for file in sent/*; do s3 -T $file `+endpoint+`/files/$file; done`)
}

// checkFiles downloads what storeFiles sent and compares it.
func (c *container) checkFiles() {
	c.Helper()
	c.runAs("alice", s3+`for file in sent/*; do s3 -o received `+endpoint+`/files/$file; cmp received $file; done`)
}

// configure follows docs/operations/install-by-hand.md up to the first start of the service, with the data folder /mnt/drive1.
func (c *container) configure(firstStartFlags string) {
	c.Helper()
	c.run(`install -d -o objstore -g objstore /mnt/drive1
		sed -i -e 's|^OBJSTORE_DIRS=.*|OBJSTORE_DIRS="/mnt/drive1"|' -e 's|^OBJSTORE_FLAGS=.*|OBJSTORE_FLAGS="`+addresses+`"|' \
			-e 's/^#OBJ_ACCESS_LOG=.*/OBJ_ACCESS_LOG=on/' /etc/objstore/objstore.env
		chown root /mnt/drive1
		objstore init --bootstrap-expect 1 2>&1 | grep 'belongs to root'
		chown objstore /mnt/drive1
		`+rootKey+` objstore init ${1:---bootstrap-expect 1}`, firstStartFlags)
	c.expect("find /mnt/drive1 ! -user objstore -o ! -group objstore", "")
}

// configureMasterKey follows docs/operations/encryption.md.
func (c *container) configureMasterKey() {
	c.Helper()
	c.run(`(umask 077; openssl rand -hex 32 >> /etc/objstore/master.key)
		sed -i 's|^#OBJ_KMS_KEY_FILE=|OBJ_KMS_KEY_FILE=/etc/objstore/master.key|' /etc/objstore/objstore.env
		objstore config 2>&1 >/dev/null | grep 'add --service'`)
	if out, _ := c.try("objstore config --service || echo status $?"); !strings.Contains(out, "master.key: permission denied") ||
		!strings.HasSuffix(out, "status 2") {
		c.Fatalf("a key file that only root may read gives:\n%s", out)
	}
	c.run(`chown objstore /etc/objstore/master.key
		objstore config --service | grep 'OBJ_KMS_KEY_FILE.*/master.key'
		sed 's|^OBJSTORE_DIRS="|&/mnt/absent |' /etc/objstore/objstore.env >/tmp/degraded.env
		OBJSTORE_ENV_FILE=/tmp/degraded.env objstore config --service --json 2>&1 | head -n 1 | grep -v -e ^note: -e ^objstore:`)
}

// startService starts the service. Its ports must answer at the first attempt, and it must not run as root.
func (c *container) startService() {
	c.Helper()
	c.run("systemctl start objstore; curl -fsS " + endpoint + "/-/live http://127.0.0.1:9001/metrics")
	c.expect("stat -c %U /proc/"+c.property("MainPID"), "objstore")
	if status := c.property("StatusText"); !strings.HasPrefix(status, "Listening: S3 on 127.0.0.1:9100") {
		c.Fatalf("the service's status is %q", status)
	}
}

func (c *container) property(name string) string {
	c.Helper()
	return c.run("systemctl show --value -p $1 objstore", name)
}

// snapshot describes the data folder: every name, owner, mode, time and checksum.
func (c *container) snapshot() string {
	c.Helper()
	return c.run(`cd /mnt/drive1; find . -printf '%p %u %g %m %T@\n' | sort; find . -type f -exec cksum {} + | sort`)
}
