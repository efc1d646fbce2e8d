package install

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"

	"objstore/e2e/internal/release"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

func TestThePlaybooksParse(t *testing.T) {
	requirePrograms(t, "ansible-playbook")
	t.Parallel()
	mustShell(t, repository+"/deploy/ansible",
		`HOME=$1 LC_ALL=C.UTF-8 ansible-playbook --syntax-check -i inventory.example.yml install.yml update.yml`, t.TempDir())
}

func TestOnePlaybookInstallsAndExtendsACluster(t *testing.T) {
	testcluster.Soak(t)
	f := newFleet(t, 4)
	n1 := f.hosts[0]
	masterKey := mustShell(t, f.dir, "openssl rand -hex 32 | tee master.key")
	f.vars["objstore_key_files"] = []string{"master.key"}
	f.settings["OBJ_KMS_KEY_FILE"] = "/etc/objstore/master.key"

	f.expectRefusal("every host must answer, without --limit (missing: n", "install.yml", "--limit", hostName(0))
	f.vars["objstore_dirs"] = []string{"/mnt"}
	f.expectRefusal("not on a drive of its own", "install.yml")
	f.vars["objstore_dirs"] = []string{"/mnt/drive1"}
	f.settings["OBJ_RDMA_INTERNODE"], f.vars["objstore_pfc_check_flags"] = true, "--lldp 0"
	f.expectRefusal("pfc-check", "install.yml") // the containers have no adapter
	n1.run("test ! -e /var/lib/objstore/pfc-check.json")
	f.settings["OBJ_RDMA_INTERNODE"] = false

	n1.run("mkdir -p /var/backups/objstore; mount -t tmpfs -o mode=755 remote /var/backups/objstore")
	log := f.play("install.yml", "-vvv", "--diff")
	client := f.rootClient()
	for _, secret := range []string{client.SecretKey, masterKey, strings.TrimSpace(string(f.secret("node.key"))), "PRIVATE KEY", "AGE-SECRET-KEY"} {
		if strings.Contains(log, secret) {
			t.Errorf("the log has the secret %q", secret)
		}
	}
	if token := regexp.MustCompile(`\.[0-9a-f]{64}\.[0-9a-f]{32,}`).FindString(log); token != "" {
		t.Errorf("the log has the token %s", token)
	}
	n1.await(`objstore admin info | grep '^HEALTHY: 4 nodes'; objstore admin info | grep '^racks .*any 1 rack'`)
	n1.expect("find /mnt/drive1 ! -user objstore", "")
	n1.expect("find /run /etc -name '*backup.key'", "")
	body := []byte(strings.Repeat(rand.Text(), 50_000))
	must.Succeed(t, send(t.Context(), client, http.MethodPut, s3URL(1)+"/data", nil, nil))
	must.Succeed(t, send(t.Context(), client, http.MethodPut, s3URL(2)+"/data/object", body, nil))
	f.expectNewClusterDefaults()
	f.expectNoChange("install.yml")
	f.expectNoChange("update.yml")

	checkScheduledBackupRestores(f)
	testwait.Await(t, "the object", func() error { return send(t.Context(), client, http.MethodGet, s3URL(3)+"/data/object", nil, body) })

	t.Log("a fifth host joins, and no member restarts")
	before := f.processes()
	f.addHost()
	f.play("install.yml")
	if after := f.processes(); !strings.HasPrefix(after, strings.TrimSuffix(before, "]")) {
		t.Errorf("the processes changed from %s to %s", before, after)
	}
	n1.await(`objstore admin info | grep '^HEALTHY: 5 nodes'`)
	n1.run(`objstore admin info --json | grep '"profile": *"2+2"'`)
	must.Succeed(t, send(t.Context(), client, http.MethodGet, s3URL(4)+"/data/object", nil, body))

	t.Log("a certificate without its key reaches no node")
	f.vars["objstore_certificate"] = "secrets/ca.crt"
	f.expectRefusal("has its key", "update.yml")
	delete(f.vars, "objstore_certificate")
	n1.run("cmp /etc/objstore/tls.pem /srv/secrets/nodes/$1.pem", hostName(0))

	t.Log("a member returns with a reinstalled system disk, on which the service's user has another number")
	f.hosts[4].run("dpkg --purge objstore; rm -r /etc/objstore; chown -R 4711 /mnt/drive1")
	f.play("install.yml")
	n1.await(`objstore admin info | grep '^HEALTHY: 5 nodes'`)
	f.expectNewClusterDefaults()

	t.Log("a host with a drive of another cluster stops the run")
	n1.run(`mkdir /mnt/other; sed 's/\("cluster_id": *"\)/\10/' /mnt/drive1/objstore.json >/mnt/other/objstore.json`)
	f.vars["objstore_dirs"] = []string{"/mnt/drive1", "/mnt/other"}
	f.expectRefusal("more than one cluster", "install.yml")
	f.vars["objstore_dirs"] = []string{"/mnt/drive1"}

	t.Log("while every drive is unmounted, no second cluster is created")
	for _, c := range f.hosts {
		c.run("systemctl stop objstore; mount -t tmpfs other /mnt/drive1")
	}
	mustShell(t, f.dir, "mv secrets lost")
	f.expectRefusal("No member of a cluster was found", "install.yml")
	mustShell(t, f.dir, "mv lost secrets")
	for _, c := range f.hosts {
		c.run("rm /etc/objstore/objstore.env.cluster")
	}
	f.expectRefusal("No member of a cluster was found", "install.yml")
}

// checkScheduledBackupRestores lets the timer take a backup, deletes all metadata, and follows docs/operations/recovery.md.
func checkScheduledBackupRestores(f *fleet) {
	n1 := f.hosts[0]
	n1.expect("systemctl is-enabled objstore-backup.timer", "enabled")
	n1.run(`rm /var/backups/objstore/*.backup; mkdir /etc/systemd/system/objstore-backup.timer.d
		printf '[Timer]\nOnActiveSec=1s\nAccuracySec=1s\nRandomizedDelaySec=0\n' >/etc/systemd/system/objstore-backup.timer.d/soon.conf
		systemctl daemon-reload; systemctl restart objstore-backup.timer`)
	n1.await("ls /var/backups/objstore/*.backup")
	for _, c := range f.hosts {
		c.run("systemctl stop objstore; rm -r /mnt/drive1/meta")
	}
	const service = "systemd-run --uid=objstore --gid=objstore -p EnvironmentFile=/etc/objstore/objstore.env "
	for _, c := range f.hosts[1:] {
		c.run(service + "--unit=recover objstore recover --wait /mnt/drive1")
		c.await("grep 'is waiting' /var/log/service.log")
	}
	n1.run(`install -o objstore /srv/secrets/backup.key /run/
		` + service + `--service-type=oneshot objstore recover --yes --backup "$(ls /var/backups/objstore/*.backup | tail -n 1)" \
			--key-file /run/backup.key /mnt/drive1`)
	for _, c := range f.hosts {
		c.await("! systemctl is-active recover")
		c.run("systemctl start objstore")
	}
	n1.await(`objstore admin recovery finish --confirm "$(objstore admin recovery report | sed -n 's/.*--confirm //p' | tail -n 1)"`)
}

func TestThePlaybookUpgradesAndReconfiguresUnderLoad(t *testing.T) {
	testcluster.Soak(t)
	f := newFleet(t, 4)
	n1 := f.hosts[0]
	installLastRelease(f)
	client := f.rootClient()
	testwait.Await(t, "a new bucket", func() error { return send(t.Context(), client, http.MethodPut, s3URL(0)+"/data", nil, nil) })
	for _, c := range f.hosts {
		c.await("objstore healthcheck --check cluster --endpoint https://127.0.0.1:9000")
	}

	t.Log("on the last release, one stopped node keeps the others running")
	f.hosts[3].run("systemctl stop objstore")
	f.vars["objstore_timeout"] = 4
	f.expectRefusal("do not stop this node", "update.yml")
	n1.expect("objstore version | cut -d' ' -f2", "0.6.0")
	checkOlderClustersAreRefused(f, f.hosts[3])
	f.vars["objstore_timeout"] = 240
	f.hosts[3].run("systemctl start objstore")
	n1.await("objstore admin info --dir /mnt/drive1 --endpoint https://127.0.0.1:9001 | grep ^HEALTHY")

	stopLoad := startLoad(f, client)
	expectVersions := func(versions ...string) {
		for i, c := range f.hosts {
			c.expect("/proc/"+process(c)+"/exe version | cut -d' ' -f2", versions[i])
		}
	}
	f.play("update.yml", "--limit", hostName(1))
	expectVersions("0.6.0", "1.0.0", "0.6.0", "0.6.0")
	f.play("update.yml", "-e", "objstore_package=old/objstore_0.6.0-1_"+runtime.GOARCH+".deb")
	expectVersions("0.6.0", "0.6.0", "0.6.0", "0.6.0")
	f.expectTexts(f.play("update.yml"), "The upgrade is not finalized")
	expectVersions("1.0.0", "1.0.0", "1.0.0", "1.0.0")
	n1.run(`objstore admin upgrade finalize --dir /mnt/drive1 --endpoint "https://$1:9001"`, hostAddress(0))
	f.settings["OBJ_SHARD_TLS"] = false
	f.play("update.yml")
	for _, c := range f.hosts {
		c.run(`grep -z ^OBJ_SHARD_TLS=off /proc/$1/environ`, process(c))
	}
	stopLoad()
	f.expectNoChange("update.yml")

	f.settings["OBJ_SHARD_TSL"] = true
	f.expectRefusal("OBJ_SHARD_TSL", "update.yml")
	delete(f.settings, "OBJ_SHARD_TSL")
	f.play("update.yml") // the refused run has replaced the first node's binary
	n1.run(`test -e "$(readlink /proc/$1/exe)"`, process(n1))

	t.Log("with one machine dead, no other node stops")
	mustShell(t, ".", `kill -KILL "$1"; while [ -e "/proc/$1/ns/mnt" ]; do sleep 0.1; done`, f.hosts[2].pid)
	f.settings["OBJ_SHARD_TLS"], f.vars["objstore_timeout"] = true, 4
	f.expectRefusal("the release of n3 is unknown", "update.yml")
	f.expectRefusal("do not stop this node", "update.yml", "-e", "objstore_accept_unknown_release=true")
}

// checkOlderClustersAreRefused makes a stopped member look older for a while.
func checkOlderClustersAreRefused(f *fleet, stopped *container) {
	mustShell(f.T, f.dir, `cp "$1" objstore-0.5`, release.MustBinary(f.T, release.V05))
	stopped.run("mv /usr/bin/objstore /usr/bin/objstore-last; cp /srv/objstore-0.5 /usr/bin/objstore")
	f.expectRefusal(olderRelease, "update.yml", "--limit", hostName(1))
	stopped.run(`sed -i 's/"format": 5/"format": 4/' /mnt/drive1/objstore.json`)
	f.expectRefusal(finalizeAdvice, "update.yml")
	for _, c := range f.hosts {
		c.expect("dpkg-query --show --showformat='${Version}' objstore", "0.6.0-1")
	}
	stopped.run(`sed -i 's/"format": 4/"format": 5/' /mnt/drive1/objstore.json; mv /usr/bin/objstore-last /usr/bin/objstore`)
}

// installLastRelease builds the last release's package, and installs an HTTPS cluster by hand as its manual says.
func installLastRelease(f *fleet) {
	mustShell(f.T, repository, `git --git-dir=.git archive "$1" | tar -x --no-same-owner -C "$2"
		make -C "$2" dist ARCHES=$3 DIST_DIR="$4/old" VERSION=v0.6.0`, release.Last, f.TempDir(), runtime.GOARCH, f.dir)
	const issue = "sh deploy/ansible/roles/objstore/files/issue-certificate "
	secrets := filepath.Join(f.dir, "secrets")
	mustShell(f.T, repository, issue+`"$1"`, secrets)
	flags := "--bootstrap-expect 4"
	for i, c := range f.hosts {
		mustShell(f.T, repository, issue+`"$@" 127.0.0.1`, secrets, hostName(i), hostName(i), hostAddress(i))
		var token string
		if i > 0 {
			f.hosts[0].await("objstore cluster token --dir /mnt/drive1 --endpoint https://127.0.0.1:9001 >/run/token")
			token, flags = f.hosts[0].run("cat /run/token"), "--join "+hostAddress(0)+" --token-file /etc/objstore/token"
		}
		c.run(`dpkg -i /srv/old/*.deb; chown objstore: /mnt/drive1; echo "$3" >/etc/objstore/token
			install -m 640 -g objstore "/srv/secrets/nodes/$1.pem" /etc/objstore/cert.pem
			install -D /srv/secrets/ca.crt /etc/ssl/certs/ca-certificates.crt
			printf '%s\n' OBJSTORE_DIRS=/mnt/drive1 $4 \
				'OBJSTORE_FLAGS="--tls-cert /etc/objstore/cert.pem --tls-key /etc/objstore/cert.pem"' >>/etc/objstore/objstore.env
			set -a; . /etc/objstore/objstore.env; set +a
			setpriv --reuid=objstore --regid=objstore --init-groups objstore server $2 $OBJSTORE_FLAGS $OBJSTORE_DIRS >/var/log/service.log 2>&1 &
			until grep -qs 'registered in group 0' /var/log/service.log; do kill -0 $!; sleep 0.1; done
			kill $!; wait $!; systemctl enable --now objstore`, hostName(i), flags, token, strings.Join(testcluster.Settings(), " "))
	}
	must.Succeed(f.T, os.WriteFile(filepath.Join(secrets, "credentials.json"), []byte(f.hosts[0].run("cat /mnt/drive1/credentials.json")), 0o600))
}

func (f *fleet) rootClient() testclient.Client {
	var root struct {
		AccessKey string `json:"access_key"`
		SecretKey string `json:"secret_key"`
	}
	must.Succeed(f.T, json.Unmarshal(f.secret("credentials.json"), &root))
	return testclient.Client{AccessKey: root.AccessKey, SecretKey: root.SecretKey, HTTP: f.httpClient()}
}

func s3URL(host int) string { return "https://" + hostAddress(host) + ":9000" }

// send makes one request, which must succeed. Unless want is nil, the response must have that body.
func send(ctx context.Context, client testclient.Client, method, url string, body, want []byte) error {
	resp, err := client.Do(ctx, method, url, body)
	if err == nil && (resp.Status != http.StatusOK || (want != nil && !bytes.Equal(resp.Body, want))) {
		err = fmt.Errorf("%s %s: status %d, %.300q", method, url, resp.Status, resp.Body)
	}
	return err
}

// startLoad writes and reads through every node until the returned function is called.
func startLoad(f *fleet, client testclient.Client) (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	var clients sync.WaitGroup
	for i := range f.hosts {
		clients.Go(func() { loadNode(ctx, f, client, i) })
	}
	stop = sync.OnceFunc(func() {
		cancel()
		clients.Wait()
	})
	f.Cleanup(stop)
	return stop
}

// loadNode retries nothing. It excuses a failure only if the node is next ready as another process, so that it was the one
// being restarted.
func loadNode(ctx context.Context, f *fleet, client testclient.Client, host int) {
	pid, requests := process(f.hosts[host]), 0
	for n := 0; ctx.Err() == nil; n++ {
		url, body := fmt.Sprintf("%s/data/%d-%d", s3URL(host), host, n%16), []byte(strings.Repeat(rand.Text(), 4000))
		err := send(ctx, client, http.MethodPut, url, body, nil)
		if err == nil {
			err = send(ctx, client, http.MethodGet, url, nil, body)
		}
		if err == nil {
			requests += 2
			continue
		}
		unready := testcluster.Poll(ctx, patience.Limit, "readiness", func() error {
			return send(ctx, client, http.MethodGet, s3URL(host)+"/-/ready", nil, nil)
		})
		before := pid
		if pid = process(f.hosts[host]); ctx.Err() == nil && (unready != nil || pid == before) {
			f.Errorf("through %s, which did not restart: %v", hostName(host), errors.Join(err, unready))
		}
	}
	if requests == 0 {
		f.Errorf("no request went through %s", hostName(host))
	}
	f.Logf("%d requests succeeded through %s", requests, hostName(host))
}
