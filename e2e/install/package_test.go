package install

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const repository = "../.."

// manager holds the commands of a package manager. $1 is a folder that make dist wrote.
type manager struct {
	name, install, remove, purge, zshFolder string
}

func managers() []manager {
	return []manager{
		{"dpkg", "dpkg --force-confold -i $1/*.deb", "dpkg --remove objstore", "dpkg --purge objstore", "vendor-completions"},
		// The container's rpm database is empty, so it knows of no glibc.
		{"rpm", "rpm --upgrade --nodeps $1/*.rpm", "rpm --erase objstore", "", "site-functions"},
	}
}

// buildReleases puts the packages of two versions into the folders old and new. Their environment files differ.
// Compression takes most of the time, so the old packages have little.
func buildReleases(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	copyDist(t, filepath.Join(dir, "new"))
	mustShell(t, repository, `{ cat deploy/systemd/objstore.env; echo '# An older comment.'; } >"$1/old.env"
		sed 's/^rpm:$/deb: {compression: none}\n&\n  compression: gzip:1/' deploy/package/nfpm.yaml >"$1/old.yaml"
		unshare --mount sh -ec 'mount --bind "$1/old.env" deploy/systemd/objstore.env
			mount --bind "$1/old.yaml" deploy/package/nfpm.yaml
			make dist ARCHES=$2 DIST_DIR="$1/old" VERSION=v1.0.0-rc1' sh "$@"
		chmod 755 "$1"`, dir, runtime.GOARCH)
	return dir
}

func TestPackages(t *testing.T) {
	requireContainers(t)
	requirePrograms(t, "rpm")
	testcluster.Python(t, "setuptools", "wheel")
	t.Parallel()
	releases := buildReleases(t)
	if sums := mustShell(t, filepath.Join(releases, "new"), "sha256sum -c SHA256SUMS"); strings.Count(sums, ": OK") != 4 {
		t.Errorf("want checksums of the deb, rpm, tar.gz and wheel, got:\n%s", sums)
	}
	for _, m := range managers() {
		t.Run(m.name+" installs, upgrades and removes without touching data", func(t *testing.T) {
			t.Parallel()
			c := boot(t, releases)
			checkFreshInstall(c, m)
			c.configure("")
			c.configureMasterKey()
			c.run("systemctl enable objstore")
			c.startService()
			c.await(nodeReady)
			c.storeFiles()
			c.checkFiles()
			c.run("objstore admin kms status --dir /mnt/drive1")
			checkBackupTimer(c)
			checkUpgrade(c, m)
			checkRemoval(c, m)
		})
		t.Run(m.name+" leaves a manual installation running", func(t *testing.T) {
			if m.name == "rpm" {
				testcluster.Soak(t)
			}
			t.Parallel()
			checkSwitchFromManualInstall(boot(t, releases), m)
		})
	}
	t.Run("the service starts without the other nodes", func(t *testing.T) {
		t.Parallel()
		checkStartWithoutQuorum(boot(t, releases))
	})
	t.Run("the sandbox leaves drives and drop-ins working", func(t *testing.T) {
		t.Parallel()
		checkSandbox(boot(t, releases))
	})
}

func checkFreshInstall(c *container, m manager) {
	c.run(m.install, "/srv/old")
	c.expect("systemctl show -p ActiveState -p UnitFileState objstore", "ActiveState=inactive\nUnitFileState=disabled")
	c.expect("systemctl show -p ActiveState -p UnitFileState objstore-backup.timer", "ActiveState=inactive\nUnitFileState=disabled")
	c.expect("systemd-analyze verify /usr/lib/systemd/system/objstore*", "")
	c.expect("stat -c '%a %U' /etc/objstore/objstore.env", "600 root")
	c.expect("objstore version | cut -d' ' -f2", "1.0.0~rc1")
	c.expect("pfc-check --version", "pfc-check version 1.0.0~rc1")
	c.runAs("alice", `pfc-check explain limit.memlock
		cd /usr/share
		for program in objstore pfc-check; do
			$program completion bash | cmp - bash-completion/completions/$program
			$program completion zsh | cmp - zsh/`+m.zshFolder+`/_$program
			$program completion fish | cmp - fish/vendor_completions.d/$program.fish
		done
		test -s objstore/grafana/objstore.json -a -s objstore/prometheus/objstore.rules.yml
		test -s objstore/haproxy/https.cfg -a -s objstore/nginx/https.conf
		grep -q 'Apache License' doc/objstore/copyright
		cd doc/objstore
		test -s README.md -a -s CHANGELOG.md -a -s LICENSE -a -s docs/operations/install.md -a -s deploy/grafana/objstore.json`)

	notices := c.run("grep ^======== /usr/share/doc/objstore/THIRD-PARTY-NOTICES")
	modules := mustShell(c.T, repository, `go version -m "$1" | awk '$1 == "dep" { print $2 "@" $3 }'`, filepath.Join("/proc", c.pid, "root", "usr/bin/objstore"))
	if !strings.Contains(modules, "pebble") {
		c.Errorf("cannot list the linked modules: %q", modules)
	}
	for module := range strings.FieldsSeq(modules) {
		if !strings.Contains(notices, " "+module+": ") {
			c.Errorf("the notices lack the licence of %s", module)
		}
	}

	c.run(`if systemctl start objstore; then exit 1; fi; systemctl stop objstore; grep 'set OBJSTORE_DIRS' /var/log/service.log`)
}

func checkUpgrade(c *container, m manager) {
	pid, settings := c.property("MainPID"), c.run("cat /etc/objstore/objstore.env")
	// The node is paused, so any change in its folder would be the package's.
	c.run(`kill -STOP $1; while grep -h ^State: /proc/$1/task/*/status | grep -qv stopped; do sleep 0.1; done`, pid)
	data := c.snapshot()
	if out := c.run(m.install, "/srv/new"); !strings.Contains(out, "systemctl restart objstore") {
		c.Errorf("the upgrade does not say how to finish it:\n%s", out)
	}
	if after := c.snapshot(); after != data {
		c.Fatalf("the upgrade changed the data folder from\n%s\nto\n%s", data, after)
	}
	c.run("kill -CONT $1", pid)
	c.expect("systemctl show -p MainPID -p UnitFileState -p NeedDaemonReload objstore | sort", "MainPID="+pid+"\nNeedDaemonReload=no\nUnitFileState=enabled")
	c.expect("cat /etc/objstore/objstore.env", settings)
	c.expect("stat -c %a /etc/objstore/objstore.env", "600")
	c.expect("systemctl is-active objstore-backup.timer; systemctl is-enabled objstore-backup.timer", "active\nenabled")

	c.run("systemctl restart objstore")
	c.expect("/proc/"+c.property("MainPID")+"/exe version | cut -d' ' -f2", "1.0.0")
	c.await(nodeReady)
	c.checkFiles()
}

func checkRemoval(c *container, m manager) {
	user := c.run("id objstore")
	settings := c.run("cat /etc/objstore/objstore.env")
	pid := c.property("MainPID")
	c.run(m.remove)
	c.run(`test ! -e /proc/$1; test ! -e /usr/bin/objstore; test ! -e /usr/share/objstore; test ! -e /usr/share/doc/objstore
		test ! -L /etc/systemd/system/multi-user.target.wants/objstore.service
		test ! -L /etc/systemd/system/timers.target.wants/objstore-backup.timer`, pid)
	c.expect("systemctl show --value -p ActiveState objstore-backup.timer", "inactive")
	c.expect("cat /etc/objstore/objstore.env /etc/objstore/objstore.env.rpmsave 2>/dev/null || true", settings)

	// The node wrote to its folder while it stopped. Now nothing may.
	data := c.snapshot()
	c.run(m.install+"; "+m.remove+"; "+m.purge, "/srv/new")
	c.run("test ! -e /etc/objstore/objstore.env")
	c.expect("id objstore", user)
	c.run(m.install, "/srv/new")
	if after := c.snapshot(); after != data {
		c.Fatalf("installing and removing changed the data folder from\n%s\nto\n%s", data, after)
	}

	c.run(`printf '%s\n' "$1" >/etc/objstore/objstore.env`, settings)
	c.startService()
	c.await(nodeReady)
	c.checkFiles()
}

// checkSwitchFromManualInstall installs the package over a node that runs from /usr/local/bin with a copy of the released unit.
func checkSwitchFromManualInstall(c *container, m manager) {
	unit := must.ReadFile(c, "testdata/7f63dd8.service")
	c.run(`tar -xf /srv/old/*.tar.gz -C /tmp; install -D /tmp/objstore-*/bin/objstore /usr/local/bin/objstore
		useradd --system --home-dir /nonexistent --shell /usr/sbin/nologin --user-group objstore
		install -d -m 750 -o root -g objstore /etc/objstore
		install -m 640 -o root -g objstore /tmp/objstore-*/deploy/systemd/objstore.env /etc/objstore/
		printf %s "$1" | sed "s|--existing /mnt|--existing $2 /mnt|" >/etc/systemd/system/objstore.service`, string(unit), addresses)
	c.configure("")
	c.run("systemctl daemon-reload; systemctl enable --now objstore")
	c.await(nodeReady)
	c.storeFiles()

	const state = `id objstore; stat -c '%a %U %G' /etc/objstore /etc/objstore/objstore.env; cat /etc/objstore/objstore.env
		systemctl show -p MainPID -p UnitFileState objstore`
	before := c.run(state)
	if out := c.run(m.install, "/srv/new"); !strings.Contains(out, "/etc/systemd/system/objstore.service takes precedence") {
		c.Errorf("the installation does not warn of the copied unit:\n%s", out)
	}
	c.expect(state, before)
	remove := m.remove + "; [ -e /etc/objstore/objstore.env ] || mv /etc/objstore/objstore.env.rpmsave /etc/objstore/objstore.env"
	c.run(remove)
	c.expect(state, before)

	// The same holds wherever the operator has put the binary.
	c.run(`mkdir -p /opt/usr/bin; cp /usr/local/bin/objstore /opt/usr/bin/
		sed -i s,/usr/local/bin/,/opt/usr/bin/, /etc/systemd/system/objstore.service; systemctl daemon-reload`)
	c.run(m.install+"; "+remove, "/srv/new")
	c.expect(state, before)

	// "Switch to the package" in docs/operations/install-by-hand.md.
	c.run(m.install, "/srv/new")
	c.run(`systemctl disable --now objstore
		mv /etc/systemd/system/objstore.service /usr/local/bin/objstore /var/tmp/
		systemctl daemon-reload; systemctl enable objstore`)
	c.startService()
	c.expect("readlink /proc/"+c.property("MainPID")+"/exe", "/usr/bin/objstore")
	c.await(nodeReady)
	c.checkFiles()
}

// checkStartWithoutQuorum starts the service while its cluster is forming, and again while the only other node is down.
func checkStartWithoutQuorum(c *container) {
	c.run(managers()[0].install, "/srv/new")
	c.configure("--bootstrap-expect 2")
	c.startService()
	c.await(nodeReady + " 2>&1 | grep 'forming: 1 of 2'")

	c.await("objstore cluster token --dir /mnt/drive1 >/tmp/token")
	c.run(`systemd-run --unit=peer objstore server --name peer --join 127.0.0.1 --token-file /tmp/token \
		--s3 127.0.0.2 --admin 127.0.0.2 --internode 127.0.0.2 --gossip 127.0.0.2 /mnt/drive2`)
	c.await(nodeReady + " --check cluster")
	c.run("systemctl stop peer objstore")
	c.startService()
	c.run("! " + nodeReady)

	// A node that reports its shutdown is still restarted, unless systemd asked for it.
	pid := c.property("MainPID")
	c.run("kill $1", pid)
	c.await(`systemctl is-active objstore; test "$(systemctl show --value -p MainPID objstore)" != ` + pid)

	// An unmounted drive looks like an empty folder.
	c.run(`systemctl stop objstore; mv /mnt/drive1 /mnt/away; install -d -o objstore /mnt/drive1
		if systemctl start objstore; then exit 1; fi; systemctl stop objstore`)
	c.expect("ls -A /mnt/drive1", "")
}
