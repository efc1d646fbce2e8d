package install

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/e2e/internal/release"
	"objstore/erasure"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

func TestThePlaybookGrowsOneHostToFourThatSurviveALoss(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	f := newFleet(t, 1)
	n1 := f.hosts[0]
	f.play("install.yml")
	client, objects := f.rootClient(), map[string][]byte{}
	put := func(prefix string) {
		for i := range 24 {
			path, body := fmt.Sprint("/data/", prefix, i), []byte(strings.Repeat(rand.Text(), 4000))
			testwait.Await(t, path, func() error { return send(t.Context(), client, http.MethodPut, s3URL(0)+path, body, nil) })
			objects[path] = body
		}
	}
	must.Succeed(t, send(t.Context(), client, http.MethodPut, s3URL(0)+"/data", nil, nil))
	put("old")

	t.Log("three hosts join, but the run fails because one cannot start; the next run finishes the growth")
	for range 3 {
		f.addHost()
	}
	const slip = "/etc/systemd/system/objstore.service.d/slip.conf"
	f.hosts[3].run(`mkdir "${1%/*}"; printf '[Service]\nEnvironment=OBJ_LOG_LEVEL=loud\n' >"$1"`, slip)
	if out, err := f.try("install.yml"); err == nil {
		t.Fatalf("the run did not fail:\n%s", out)
	}
	n1.await(`objstore admin info | grep '^DEGRADED.*older profile 1+0 has no redundancy'`)
	f.hosts[3].run(`rm "$1"; systemctl daemon-reload`, slip)
	f.expectTexts(f.play("install.yml"), "New objects use profile 2+2.", "Profile 1+0 is being re-encoded.")
	put("new")
	n1.await(`objstore admin info | grep '^HEALTHY: 4 nodes'`)
	f.expectNewClusterDefaults()

	t.Log("later runs keep the operator's profile")
	n1.run("objstore admin profile set 2+1")
	f.expectNoChange("install.yml")
	f.expectNoChange("update.yml")
	n1.run(`objstore admin info --json | grep '"profile": *"2+1"'`)

	mustShell(t, ".", `kill -KILL "$1"; while [ -e "/proc/$1/ns/mnt" ]; do sleep 0.1; done`, n1.pid)
	for path, body := range objects {
		testwait.Await(t, path, func() error { return send(t.Context(), client, http.MethodGet, s3URL(1)+path, nil, body) })
	}
}

func TestThePlaybooksKeepTheSettingsOfAnExistingCluster(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	f := newFleet(t, 1)
	n1, current := f.hosts[0], f.ansible
	mustShell(t, repository, `git --git-dir=.git archive "$1" deploy/ansible | tar -x --no-same-owner -C "$2"`, release.Last, f.dir)
	f.ansible = filepath.Join(f.dir, "deploy/ansible")
	f.play("install.yml")
	f.ansible = current
	before := n1.run("cat /etc/objstore/objstore.env")
	f.expectNoChange("install.yml")
	f.expectNoChange("update.yml")
	client := f.rootClient()
	must.Succeed(t, send(t.Context(), client, http.MethodPut, s3URL(0)+"/data", nil, nil))
	must.Succeed(t, send(t.Context(), client, http.MethodPut, s3URL(0)+"/data/old", make([]byte, 100_000), nil))

	t.Log("new hosts get the same settings, and the inventory keeps the single copies")
	f.addHost()
	f.addHost()
	f.vars["objstore_retire_profiles"] = false
	f.expectTexts(f.play("install.yml"), "New objects use profile 1+2.", "Profile 1+0 is kept", "DEGRADED")
	n1.expect("cat /etc/objstore/objstore.env", before)
	for _, c := range f.hosts {
		c.run("test ! -e /srv/secrets/node.key; ! grep -E '^OBJ_(BACKUP_MAX_AGE|NODE_KEY_FILE)' /etc/objstore/objstore.env")
	}

	t.Log("that status does not stop an update")
	f.settings["OBJ_ACCESS_LOG"] = true
	f.expectTexts(f.play("update.yml", "-e", "objstore_force_restart=true"), "DEGRADED")
}

// fakeCluster stands for objstore. It prints the file that is named after a command, and logs the commands that have none.
const fakeCluster = `#!/bin/sh
cd "${0%/*}"; shift; command=$*; command=${command% --json*}
cat "$command" 2>/dev/null || { echo "$command" >>log; echo {}; }`

func TestGrowthChoosesTheProfileOfANewClusterAndRetiresWhatFits(t *testing.T) {
	requirePrograms(t, "python3")
	t.Parallel()
	const fits, retired = `{"known": true}`, "profile retire 1+0"
	expect := func(want, arguments string, nodes int, profile, plan string) {
		t.Helper()
		dir, drives := t.TempDir(), `{"node": 98, "state": "removed"}, {"node": 99, "state": "active", "mode": "drain"}`
		for i := range nodes {
			drives += fmt.Sprintf(`, {"node": %d, "state": "active"}`, i+1)
		}
		for name, text := range map[string]string{"objstore": fakeCluster, "log": "", retired + " --dry-run": plan,
			"info":    fmt.Sprintf(`{"profile": %q, "drives": [%s]}`, profile, drives),
			"profile": `{"default": "", "profiles": [{"profile": "1+0", "default": false}]}`} {
			must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
		}
		got := mustShell(t, repository, `PATH=$1:$PATH python3 deploy/ansible/roles/objstore/files/protect-data $2 >"$1/out" 2>&1 || echo failed
			grep -x yes "$1/out" || cat "$1/log"`, dir, arguments)
		if got != want {
			t.Errorf("%s on %d nodes at %s, with the plan %s: got %q, want %q", arguments, nodes, profile, plan, got, want)
		}
	}
	expect("yes", "needed d", 2, "1+0", fits)
	expect("", "needed d", 3, "1+0", fits)
	expect("", "needed d", 2, "1+1", fits)

	for nodes := 3; nodes <= 12; nodes++ {
		expect(fmt.Sprintf("profile set %s\n%s", erasure.DefaultProfile(nodes), retired), "apply d 0 true 1", nodes, "1+2", fits)
	}
	expect("", "apply d 0 true 1", 2, "1+0", fits)
	expect("failed", "apply d 0 true 4", 3, "1+0", fits)
	expect(retired, "apply d 0 true 1", 4, "2+1", fits)
	expect("profile set 2+2", "apply d 0 false 1", 4, "1+0", fits)
	expect("profile set 2+2", "apply d 0 true 1", 4, "1+0", `{"known": true, "warnings": ["it lacks space."]}`)
	expect("failed\nprofile set 2+2", "apply d 0 true 1", 4, "1+0", `{"known": false}`)
}
