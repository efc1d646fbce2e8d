package install

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const (
	owners       = `find /mnt -printf '%p %u %g %m\n' | sort`
	notInstalled = "test ! -e /usr/bin/objstore -a ! -e /etc/objstore"
)

func TestThePlaybookKeepsForeignFilesAndNeedsTheBackupKey(t *testing.T) {
	requireContainers(t)
	t.Parallel()
	f := newFleet(t, 1)
	n1 := f.hosts[0]

	t.Log("another program's folder is refused, even if it has names that objstore uses")
	n1.run(`mkdir /mnt/drive2 /mnt/nas; mount -t tmpfs -o mode=755 drive /mnt/drive2; mount -t tmpfs -o mode=755 nas /mnt/nas
		mkdir /mnt/drive1/lost+found /mnt/drive2/meta
		touch /mnt/drive1/lost+found/1 /mnt/drive2/credentials.json /mnt/drive2/plan.json /mnt/nas/report
		chown -R alice: /mnt/drive1/lost+found /mnt/drive2 /mnt/nas`)
	before := n1.run(owners)
	f.vars["objstore_dirs"] = []string{"/mnt/drive1", "/mnt/drive2"}
	f.expectRefusal("/mnt/drive2 holds files that are not objstore's", "install.yml")
	n1.expect(owners, before)
	n1.run(notInstalled)

	f.vars["objstore_dirs"], f.vars["objstore_backup_dir"] = []string{"/mnt/drive1"}, "/mnt/nas/backups/objstore"
	f.play("install.yml")
	n1.expect("find /mnt/drive1/lost+found /mnt/drive2 /mnt/nas -path /mnt/nas/backups -prune -o ! -user alice -print", "")
	f.expectUsableBackup("/mnt/nas/backups/objstore")
	f.expectNewClusterDefaults()

	t.Log("without the key of the backups, the playbook changes nothing")
	mustShell(t, f.dir, "mv secrets lost")
	f.vars["objstore_create_ca"] = true
	f.expectRefusal("Nobody could open the backups", "install.yml")
	n1.run("cmp /etc/objstore/tls.pem /srv/lost/nodes/$1.pem; test ! -e /srv/secrets", hostName(0))

	t.Log("nor does it without the node key")
	mustShell(t, f.dir, "mv lost secrets; rm secrets/node.key")
	f.expectRefusal("The cluster is sealed with the node key", "install.yml")
	n1.run("test ! -e /srv/secrets/node.key")
}

// expectNewClusterDefaults checks that only the control host can read root's secret, and that the nodes expect frequent backups.
func (f *fleet) expectNewClusterDefaults() {
	f.Helper()
	secret := f.rootClient().SecretKey
	if secret == "" || string(f.secret(".gitignore")) != "*\n" {
		f.Fatal("the saved credential is not readable, or git does not ignore it")
	}
	for _, c := range f.hosts {
		if found := c.run(`grep -rlFe "$1" /mnt /etc/objstore /run/objstore* 2>/dev/null || true`, secret); found != "" {
			f.Fatalf("root's secret is in %s", found)
		}
		c.run(`grep -z ^OBJ_BACKUP_MAX_AGE=6h /proc/$1/environ`, process(c))
	}
}

// expectUsableBackup opens the first host's newest backup with nothing but the control host's secrets.
func (f *fleet) expectUsableBackup(dir string) {
	f.Helper()
	f.hosts[0].run(`objstore admin backup verify "$(ls "$1"/*.backup | tail -n 1)" --key-file /srv/secrets/backup.key >/tmp/verified
		grep -Ff /srv/secrets/ca-fingerprints /tmp/verified; systemctl is-active objstore-backup.timer`, dir)
}

func TestThePlaybooksRefuseAnInventoryWithoutHosts(t *testing.T) {
	requirePrograms(t, "ansible-playbook")
	t.Parallel()
	out, err := shell(t.Context(), repository+"/deploy/ansible", `HOME=$1 LC_ALL=C.UTF-8 ansible-playbook -i mistyped.yml update.yml`, t.TempDir())
	if err == nil || !strings.Contains(out, "no host in the group objstore") {
		t.Errorf("got %v:\n%s", err, out)
	}
}

// The hosts are this machine. Every run ends at checks that only read the inventory.
func TestThePlaybooksNameAMisspeltVariableAndAMissingPackage(t *testing.T) {
	testcluster.Soak(t)
	requirePrograms(t, "ansible-playbook")
	t.Parallel()
	const missing = "objstore_VERSION_amd64.deb does not exist"
	texts := []string{missing, "Rename objstore_"}
	for variables, want := range map[string][]string{
		"objstore_replaces: n0": {missing},
		"objstore_replace: n0, objstore_flgas: a": {
			"Rename objstore_replace to objstore_replaces.", "Rename objstore_flgas to objstore_flags."},
	} {
		out, err := shell(t.Context(), repository+"/deploy/ansible", `cp inventory.example.yml "$1/inventory.yml"
			mkdir "$1/host_vars"; echo "{objstore_address: 127.0.0.1, $2}" >"$1/host_vars/n1.example.net.yml"
			HOME=$1 LC_ALL=C.UTF-8 ansible-playbook -i "$1/inventory.yml" --connection local --limit n1.example.net update.yml`,
			t.TempDir(), variables)
		if err == nil {
			t.Errorf("with %s, the playbook succeeded", variables)
		}
		for _, text := range slices.Concat(texts, want) {
			if wanted := strings.Contains(strings.Join(want, "\n"), text); strings.Contains(out, text) != wanted {
				t.Errorf("with %s, want %q printed: %t, but got:\n%s", variables, text, wanted, out)
			}
		}
	}
}

func TestThePlaybookRestartsASingleNodeOnlyIfForced(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	f := newFleet(t, 1)
	f.play("install.yml")
	f.settings["OBJ_ACCESS_LOG"], f.settings["OBJ_BACKUP_MAX_AGE"] = true, "12h"
	f.expectTexts(f.expectRefusal("set objstore_force_restart", "update.yml"), `"rc": 4`)
	f.hosts[0].run("objstore admin node maintenance --all on") // which causes a warning
	f.expectTexts(f.play("update.yml", "-e", "objstore_force_restart=true"), "warnings that objstore admin info prints")
	f.hosts[0].run(`grep -z ^OBJ_ACCESS_LOG=on /proc/$1/environ; grep -z ^OBJ_BACKUP_MAX_AGE=12h /proc/$1/environ`, process(f.hosts[0]))
}

func TestThePlaybookAdmitsOnlyReachableHostsAndReplacesTheFirst(t *testing.T) {
	testcluster.Soak(t)
	requirePrograms(t, "nft")
	t.Parallel()
	f := newFleet(t, 3)
	const backups = "/var/backups/objstore"
	f.hosts[0].run(`mkdir -p "$1"; mount -t tmpfs -o mode=755 remote "$1"`, backups)
	installDespiteNetworkSlips(f)

	t.Log("a host behind a firewall is not admitted")
	n4 := f.addHost()
	n4.run(`ip address add 10.8.0.4/24 dev eth0`)
	f.hostVars[3]["objstore_address"] = "10.8.0.4"
	n4.rejectIncoming("tcp")
	f.expectRefusal("include its first node in any --limit", "install.yml", "--limit", hostName(3))
	f.expectRefusal("cannot reach TCP port 9002 of 10.8.0.4", "install.yml")
	n4.run(notInstalled)
	checkJoinByHand(f, n4)
	n4.run("nft flush ruleset")
	f.play("install.yml", "--limit", hostName(0)+","+hostName(3))
	n1 := f.hosts[0]
	n1.await(`objstore admin info | grep '^HEALTHY: 4 nodes'`)

	t.Log("the first node is lost, and its replacement takes the backups")
	n1.run(`dpkg --purge objstore; rm -r /etc/objstore /mnt/drive1/*; chown root /mnt/drive1; chown -R 4711 "$1"`, backups)
	f.hosts[1].await("! objstore healthcheck --check stop")
	f.expectRefusal("set objstore_replaces", "install.yml")
	f.hostVars[0]["objstore_replaces"] = "n1"
	f.play("install.yml")
	n1.await(`objstore admin info | grep '^HEALTHY: 4 nodes'`)
	n1.expect("find "+backups+" ! -user objstore", "")
	f.expectUsableBackup(backups)
	f.expectNewClusterDefaults()
	f.hosts[1].run("! systemctl is-enabled objstore-backup.timer && test ! -e " + backups)
}

// installDespiteNetworkSlips installs three hosts whose nodes talk over a second network, 10.8.0.0/24.
func installDespiteNetworkSlips(f *fleet) {
	for i, c := range f.hosts {
		c.run(`ip address add "$1/24" dev eth0`, storageAddress(i))
	}
	f.hostVars[0]["objstore_address"] = hostName(0)
	f.hostVars[1]["objstore_address"] = storageAddress(0)
	f.hostVars[2]["objstore_address"] = storageAddress(2)
	f.hosts[2].rejectIncoming("udp")
	f.expectTexts(f.expectRefusal("the loopback address 127.0.1.1", "install.yml"), "cannot listen on 10.8.0.1", "cannot reach UDP port 7946 of 10.8.0.3")
	for i, c := range f.hosts {
		c.run(notInstalled + `; nft flush ruleset; test -z "$(ss -Hltu)"`)
		f.hostVars[i]["objstore_address"] = storageAddress(i)
	}

	f.Log("a node that cannot start shows its journal, and the corrected inventory reaches it")
	n2 := f.hosts[1]
	n2.startJournal()
	n2.run(`printf '[Service]\nEnvironment=OBJ_LOG_LEVEL=loud\n' >/etc/systemd/system/objstore.service.d/slip.conf`)
	out, err := f.try("install.yml")
	if err == nil || !strings.Contains(out, "loud") {
		f.Fatalf("with an invalid setting in a drop-in, got %v:\n%s", err, out)
	}
	f.settings["OBJ_LOG_LEVEL"] = "info"
	out = f.play("install.yml")
	f.expectTexts(out, "Console: https://", "Backups: /var/backups/objstore on "+hostName(0))
	endpoint := regexp.MustCompile(`S3 endpoint: (https://[0-9.:]+)`).FindStringSubmatch(out)
	if endpoint == nil {
		f.Fatalf("the playbook prints no endpoint:\n%s", out)
	}
	must.Succeed(f.T, send(f.Context(), f.rootClient(), http.MethodPut, endpoint[1]+"/data", nil, nil))
}

// checkJoinByHand tries objstore init on the fourth host, which is behind a firewall.
func checkJoinByHand(f *fleet, c *container) {
	token := f.hosts[0].run("objstore cluster token")
	c.run(`dpkg -i /srv/*.deb; chown objstore: /mnt/drive1
		printf %s "$1" | install -m 600 -o objstore /dev/stdin /etc/objstore/copied.key
		echo OBJ_NODE_KEY_FILE=/etc/objstore/copied.key >>/etc/objstore/objstore.env`, string(f.secret("node.key")))
	for address, cause := range map[string]string{hostName(3): "127.0.1.1", storageAddress(3): "10.8.0.4:9002"} {
		out, err := c.try(`sed -i -e 's|^OBJSTORE_DIRS=.*|OBJSTORE_DIRS=/mnt/drive1|' \
				-e "s|^OBJSTORE_FLAGS=.*|OBJSTORE_FLAGS='--internode $1:9002'|" /etc/objstore/objstore.env
			echo "$2" | objstore init --join 10.8.0.1 --token-file -`, address, token)
		if err == nil || !strings.Contains(out, cause) {
			f.Fatalf("joining as %s gave %v:\n%s", address, err, out)
		}
	}
	c.run("sed -i /copied.key/d /etc/objstore/objstore.env; rm /etc/objstore/copied.key")
	f.hosts[0].expect("objstore admin node list | grep -cw n4 || true", "0")
}

func storageAddress(i int) string { return strings.Replace(hostAddress(i), "10.9.", "10.8.", 1) }

func TestThePlaybookGuardsTheSecretsAndTheBackupFolder(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	f := newFleet(t, 1)
	n1 := f.hosts[0]
	f.settings["OBJ_ROOT_ACCESS_KEY"], f.settings["OBJ_ROOT_SECRET_KEY"] = "root-key", "${ROOT_PASSWORD}"
	f.expectRefusal("Nothing expands the variable", "install.yml")
	n1.run(notInstalled)
	f.settings["OBJ_ROOT_SECRET_KEY"], f.vars["objstore_https"] = "pa$$word#1", "y"
	f.expectTexts(f.play("install.yml"), "on its system disk", "S3 endpoint: https://")
	if secret := f.rootClient().SecretKey; secret != "pa$$word#1" {
		t.Fatalf("root's secret is %s", secret)
	}
	delete(f.settings, "OBJ_ROOT_ACCESS_KEY")
	delete(f.settings, "OBJ_ROOT_SECRET_KEY")
	f.play("update.yml", "-e", "objstore_force_restart=y")

	t.Log("an outdated root credential does not replace the saved one")
	saved := string(f.secret("credentials.json"))
	n1.run(`sed 's/"access_key": *"/&X/' /srv/secrets/credentials.json >/mnt/drive1/credentials.json`)
	f.expectRefusal("Delete credentials.json in this host's data folders", "install.yml")
	if string(f.secret("credentials.json")) != saved {
		t.Fatal("the control host's credential has changed")
	}
	n1.run("rm /mnt/drive1/credentials.json")

	t.Log("another node key is refused")
	mustShell(t, f.dir, "mv secrets/node.key right.key; openssl rand -hex 32 >secrets/node.key")
	f.expectRefusal("The cluster is sealed with the node key", "update.yml")
	mustShell(t, f.dir, "mv right.key secrets/node.key")

	t.Log("the secret key alone is lost, cut short, or another one")
	mustShell(t, f.dir, "mv secrets/backup.key offline.key")
	f.expectRefusal("Nobody could open the backups", "update.yml")
	mustShell(t, f.dir, "head -c -10 offline.key >secrets/backup.key")
	f.expectRefusal("Nobody could open the backups", "install.yml")
	mustShell(t, f.dir, `echo "$1" >secrets/backup.key`, n1.run("objstore admin backup keygen /tmp/other >/dev/null; cat /tmp/other"))
	f.expectRefusal("Nobody could open the backups", "install.yml")
	mustShell(t, f.dir, "rm secrets/backup.key")
	f.vars["objstore_backup_key_offline"] = true

	t.Log("a share with other files keeps its owner")
	n1.run("mkdir /mnt/nas; mount -t tmpfs -o mode=755 nas /mnt/nas; touch /mnt/nas/report; chown -R alice /mnt/nas")
	f.vars["objstore_backup_dir"] = "/mnt/nas"
	f.expectRefusal("holds other files, such as report", "install.yml")
	n1.expect("find /mnt/nas ! -user alice", "")
	delete(f.vars, "objstore_backup_dir")
	delete(f.vars, "objstore_backup_key_offline")

	t.Log("the refusal's advice starts a new key")
	mustShell(t, f.dir, "rm secrets/backup.key.pub")
	n1.run("rm /etc/objstore/backup.key.pub")
	f.play("install.yml")
	f.expectUsableBackup("/var/backups/objstore")
	f.expectNewClusterDefaults()

	t.Log("the only node returns with a reinstalled system disk")
	n1.run("dpkg --purge objstore; rm -r /etc/objstore")
	f.play("install.yml")
	f.expectNewClusterDefaults()
}

func TestThePlaybookAppliesTheInventoryOrSaysWhyNot(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	f := newFleet(t, 3)
	n1, n2 := f.hosts[0], f.hosts[1]
	built := f.vars["objstore_package"]
	f.vars["objstore_package"] = "objstore_9_amd64.deb"
	f.expectRefusal("objstore_9_amd64.deb does not exist", "install.yml")
	f.vars["objstore_package"] = built
	n2.run("mkdir /mnt/drive2; mount -t tmpfs -o size=2g,mode=755 drive /mnt/drive2")
	f.hostVars[1]["objstore_dirs"] = []string{"/mnt/drive1", "/mnt/drive2"}
	f.settings["OBJ_ACCESS_LOG"] = true
	f.play("install.yml")
	n1.run("objstore config --service")

	f.hostVars[1]["objstore_settings"] = object{"OBJ_LOG_LEVEL": "debug"}
	f.expectTexts(f.expectRefusal("replace those of its group", "update.yml"), "OBJ_ACCESS_LOG")
	delete(f.hostVars[1], "objstore_settings")

	n2.run("echo OBJ_ACCESS_LOG=off >>/etc/objstore/objstore.env")
	f.expectRefusal("give different values to OBJ_ACCESS_LOG.", "update.yml")
	n2.run("sed -i '$d' /etc/objstore/objstore.env")

	f.hostVars[1]["objstore_dirs"] = []string{"/mnt/drive1/", "/mnt/drve2"}
	f.expectRefusal("The node uses /mnt/drive2, which objstore_dirs lacks", "update.yml")
	f.hostVars[1]["objstore_dirs"] = []string{"/mnt/drive1", "/mnt/drive2"}

	mustShell(t, f.dir, "cp secrets/cluster-id id; echo 0123 >secrets/cluster-id")
	f.expectRefusal("more than one cluster", "update.yml")
	mustShell(t, f.dir, "mv id secrets/cluster-id")

	n2.run("mkdir /usr/local/bin; cp /usr/bin/objstore /usr/local/bin/")
	f.expectRefusal("no effect, because of /usr/local/bin/objstore", "update.yml", "--limit", hostName(1))
	n2.run("rm /usr/local/bin/objstore")

	mustShell(t, f.dir, "echo new >master.key")
	n2.run("echo old >/etc/objstore/master.key")
	f.vars["objstore_key_files"] = []string{"master.key"}
	f.expectRefusal("master.key on the control host differs", "update.yml", "--limit", hostName(1))
	n2.expect("cat /etc/objstore/master.key", "old")
	delete(f.vars, "objstore_key_files")

	checkRDMAGuide(f)

	t.Log("a node that keeps failing after an edit of the playbook's block is repaired, as is one that has not restarted yet")
	n1.run(`sed -i 's/^OBJ_ACCESS_LOG=.*/OBJ_ACCESS_LOG=never/' /etc/objstore/objstore.env; ! systemctl restart objstore`)
	n2.run(`sed -i 's/^OBJ_ACCESS_LOG=.*/OBJ_ACCESS_LOG=off/' /etc/objstore/objstore.env`)
	f.expectTexts(f.play("update.yml"), "S3 endpoint: https://")
	for _, c := range f.hosts {
		c.run(`grep -z ^OBJ_ACCESS_LOG=on /proc/$1/environ; grep '^OBJ_ACCESS_LOG="on"' /etc/objstore/objstore.env`, process(c))
	}
}

// checkRDMAGuide uses the settings in the guide's inventory. The containers have no adapter, so no node may restart.
func checkRDMAGuide(f *fleet) {
	guide := string(must.ReadFile(f.T, repository+"/docs/operations/rdma.md"))
	settings := regexp.MustCompile(`(?m)^ +(OBJ_\w+): "?([^"\n]*)"?$`).FindAllStringSubmatch(guide, -1)
	for _, setting := range settings {
		f.settings[setting[1]] = setting[2]
	}
	for i := range f.hosts {
		f.hostVars[i]["rdma_address"] = storageAddress(i)
	}
	f.vars["objstore_pfc_check_flags"] = "--lldp 0"
	f.expectTexts(f.expectRefusal("pfc-check", "update.yml"), "mlx5_0:1@10.8.0.1", "mlx5_0:1@10.8.0.3")

	f.settings["OBJ_RDMA_INTERNODE"], f.settings["OBJ_RDMA_DEVICES"] = nil, nil
	before := f.hosts[0].run("cat /etc/objstore/objstore.env")
	f.expectRefusal("OBJ_S3_RDMA_DEVICES", "update.yml")
	f.hosts[0].expect("cat /etc/objstore/objstore.env", before)
	for _, setting := range settings {
		delete(f.settings, setting[1])
	}
}

// rejectIncoming sets up a firewall like RHEL's, for one protocol.
func (c *container) rejectIncoming(protocol string) {
	c.Helper()
	c.run(`nft "add table inet firewall; add chain inet firewall input { type filter hook input priority 0; }
		add rule inet firewall input iifname eth0 $1 dport { 7946, 9002 } reject"`, protocol)
}

// startJournal gives the container a journal, and sends the node's log there.
func (c *container) startJournal() {
	c.Helper()
	c.run(`cd /etc/systemd/system; mkdir objstore.service.d
		printf '[Service]\nStandardOutput=journal\n' >objstore.service.d/to-journal.conf
		printf '[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\nExecStart=/lib/systemd/systemd-journald\n' >systemd-journald.service
		printf '[Unit]\nDefaultDependencies=no\n[Socket]\nListenStream=/run/systemd/journal/stdout\nPassCredentials=yes\n' >systemd-journald.socket
		systemctl daemon-reload; systemctl start systemd-journald.socket systemd-journald.service`)
}
