package install

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestMakeInstall clones the last commit, so it does not see uncommitted changes.
func TestMakeInstall(t *testing.T) {
	requireContainers(t)
	t.Parallel()
	dir := t.TempDir()
	// The host builds, because the containers have neither Go nor a network.
	mustShell(t, repository, `umask 022; chmod 755 "$1"
		git -c safe.directory='*' clone -q "file://$PWD" "$1/clone"
		make -C "$1/clone" install DESTDIR="$1/staged"`, dir)
	staged := mustShell(t, filepath.Join(dir, "staged"), "find . -type f -printf '/%P\n' | sort")

	t.Run("as a user into the home folder", func(t *testing.T) {
		t.Parallel()
		c := boot(t, dir)
		c.runAs("alice", "cp -r /srv/clone .")
		if out := c.runAs("alice", "! make -C clone install GO=absent"); !strings.Contains(out, "set PREFIX=~/.local") {
			t.Errorf("without a writable prefix:\n%s", out)
		}
		c.runAs("alice", "make -C clone install GO=absent 'PREFIX=~/.local'; mv clone elsewhere")
		c.runAs("alice", rootKey+" .local/bin/objstore server "+addresses+" data >node.log 2>&1 &")
		c.await("~alice/.local/bin/" + nodeReady)
		c.storeFiles()
		c.checkFiles()
		c.runAs("alice", "make -C elsewhere uninstall 'PREFIX=~/.local'")
		c.expect("cd ~alice; find .local ! -type d -o -path '*/share/*objstore'", ".local/etc/objstore/objstore.env")
		c.checkFiles()
	})

	t.Run("as root without Go", func(t *testing.T) {
		t.Parallel()
		c := boot(t, dir)
		c.runAs("alice", "cp -r /srv/clone .")
		c.run("umask 077; make -C ~alice/clone install GO=absent; systemd-sysusers objstore.conf; systemctl daemon-reload")
		c.expect("find /usr/local /etc/objstore -type f | sort", staged)
		c.expect("find ~alice/clone ! -user alice; find /usr/local ! -perm -444", "")
		c.expect("systemd-analyze verify /usr/local/lib/systemd/system/objstore*", "")
		c.configure("")
		c.run("make -C ~alice/clone install") // keeps the settings
		c.startService()
		c.await(nodeReady)
		c.storeFiles()
		c.checkFiles()
		checkInstallerSlips(c)
	})

	t.Run("into a prefix with a space", func(t *testing.T) {
		t.Parallel()
		c := boot(t, dir)
		c.run(`PREFIX='/opt/100% s3/' /srv/clone/deploy/install`)
		c.expect(`cp '/opt/100% s3/lib/systemd/system/'* /tmp; systemd-analyze verify /tmp/objstore*`, "")
	})

	t.Run("before make build", func(t *testing.T) {
		t.Parallel()
		c := boot(t, dir)
		if out := c.run("cp -r /srv/clone /tmp; rm /tmp/clone/bin/pfc-check; ! make -C /tmp/clone install GO=absent"); !strings.Contains(out, "run make build first") {
			t.Errorf("without a build:\n%s", out)
		}
		c.expect("find /usr/local -type f", "")
	})
}

// checkInstallerSlips needs a running service that was installed from alice's clone.
func checkInstallerSlips(c *container) {
	const files = "find /usr/local -type f -exec cksum {} + | sort"
	c.run("echo mine >/usr/local/bin/objstore.new")
	before := c.run(files)
	c.run("~alice/clone/deploy/install | grep 'not restarted'")
	c.run("! ~alice/clone/deploy/install --uninstall 2>/tmp/error && grep 'the node runs' /tmp/error")
	// Bytes 18 and 19 of an ELF file name its processor.
	c.run(`printf '\377\377' | dd of="$(echo ~alice)/clone/bin/objstore" bs=1 seek=18 conv=notrunc
		! ~alice/clone/deploy/install 2>/tmp/error && grep 'does not run on this machine' /tmp/error`)
	c.expect(files, before)
	c.run("systemctl disable --now objstore objstore-backup.timer; ~alice/clone/deploy/install --uninstall")
	c.expect("find /usr/local -type f", "/usr/local/bin/objstore.new")
}
