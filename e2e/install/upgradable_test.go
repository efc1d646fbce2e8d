package install

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"objstore/e2e/internal/release"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const (
	upgradeScript = "deploy/ansible/roles/objstore/files/check-upgrade"

	stopAll        = "Stop all nodes, install the new package on each, and start them all."
	finalizeAdvice = stopAll + " Then run: objstore admin upgrade finalize"
	olderRelease   = "A rolling update needs release 0.6 or later, but an older one is on "
)

// expectVerdict gives update.yml's check the reports of the hosts n1, n2 and so on. It must refuse
// with the wanted text, or accept if that is "".
func expectVerdict(t *testing.T, want, flags string, reports ...string) {
	t.Helper()
	byHost := map[string]string{}
	for i, report := range reports {
		byHost[fmt.Sprint("n", i+1)] = report
	}
	input, err := json.Marshal(byHost)
	must.Succeed(t, err)
	out, err := shell(t.Context(), repository, `printf %s "$1" | python3 `+upgradeScript+` judge $2`, string(input), flags)
	if (err == nil) != (want == "") || !strings.Contains(out, want) {
		t.Errorf("%s %s: got %q, %v; want %q", input, flags, out, err, want)
	}
}

func TestAnUpdateNeedsLevel5AndTheReleaseOfEveryMember(t *testing.T) {
	requirePrograms(t, "python3")
	t.Parallel()
	report := func(node, level int, supported, status string) string {
		return fmt.Sprintf(`{"node": %d, "level": %d, "supported": %s, "status": %s}`, node, level, supported, status)
	}
	const members, accept = `"nodes": [{"id": 1, "name": "first"}, {"id": 2, "name": "second"}]`, "--accept-unknown"
	first, second := report(1, 5, "true", `{"format": 5, `+members+`}`), report(2, 5, "true", "null")

	expectVerdict(t, "", "", first, second)
	expectVerdict(t, "", "", first, second, "")                    // the third host is no member
	expectVerdict(t, "", "", report(1, 5, "true", "null"), second) // the cluster is down
	expectVerdict(t, "", accept, first, "")
	expectVerdict(t, "", "", report(1, 6, "true", `{"format": 6, `+members+`}`), report(2, 6, "true", "null"))

	expectVerdict(t, olderRelease+"n2. "+finalizeAdvice, accept, first, report(2, 5, "false", "null"))
	expectVerdict(t, finalizeAdvice, accept, report(1, 4, "false", "null"))
	expectVerdict(t, "Start every node, and run: objstore admin upgrade finalize", accept, report(1, 4, "true", "null"))
	expectVerdict(t, "format level 4", accept, report(1, 5, "true", `{"format": 4, `+members+`}`), second) // finalizing was interrupted

	expectVerdict(t, "the release of second is unknown", "", first)
	expectVerdict(t, "the release of second is unknown", "", first, report(2, 5, "null", "null"))
	expectVerdict(t, "the release of n1 is unknown", "", "", second)
	expectVerdict(t, "level is unknown", accept, "", "")
}

// The hosts n1 and n2 are this machine, with stand-ins for systemctl and the binary. No login to n3 succeeds.
func TestTheUpdateCheckReadsTheHostsOutsideALimit(t *testing.T) {
	testcluster.Soak(t)
	requirePrograms(t, "ansible-playbook", "python3")
	t.Parallel()
	dir := t.TempDir()
	mustShell(t, dir, `mkdir n1 n2
		for n in 1 2; do
			echo '{"format": 5, "node": '$n'}' >n$n/objstore.json
			printf '#!/bin/sh\necho 0\n' >n$n/systemctl; echo OBJ_META_LEADER_LEASE >n$n/objstore
			echo "n$n ansible_connection=local objstore_dirs=\"['$PWD/n$n']\"" >>hosts
		done
		printf '#!/bin/sh\nexit 255\n' >ssh; chmod +x ssh n?/*
		printf '[objstore]\nn3 ansible_ssh_executable=%s\n' "$PWD/ssh" | cat - hosts >inventory
		echo '[{hosts: objstore, gather_subset: [min], environment: {PATH: "'$PWD'/{{ item | default(0) }}:'$PATH'"},
			tasks: [{import_role: {name: objstore, tasks_from: releases}}]},
			{hosts: objstore, gather_facts: false, any_errors_fatal: true, tasks: [{import_role: {name: objstore, tasks_from: upgradable}}]}]' >check.yml`)
	expect := func(want, accept string) {
		t.Helper()
		out, err := shell(t.Context(), repository, `HOME=$1 LC_ALL=C.UTF-8 ANSIBLE_ROLES_PATH=$PWD/deploy/ansible/roles ansible-playbook \
			-i "$1/inventory" --limit n1 -e ansible_become=false -e objstore_accept_unknown_release=$2 "$1/check.yml"`, dir, accept)
		if (err == nil) != (want == "") || !strings.Contains(out, want) {
			t.Errorf("got %v, want %q:\n%s", err, want, out)
		}
	}
	expect("the release of n3 is unknown", "false")
	expect("", "true")
}

// checkVerdictOnNode runs the check on a real cluster of one node, with a stand-in for systemctl.
// While the node runs, its package has already been replaced by this version.
func checkVerdictOnNode(t *testing.T, binary, want string) {
	requirePrograms(t, "python3")
	node := &testcluster.Node{Name: "first", Binary: binary, Host: testcluster.MustReserve(t).Host(1), Port: testcluster.BasePort,
		Dirs: []string{filepath.Join(t.TempDir(), "drive")}, Env: []string{"OBJ_META_GROUPS=2", "OBJ_DRIVE_RESERVE_BYTES=16MiB"}}
	cluster := &testcluster.Cluster{Nodes: []*testcluster.Node{node}}
	t.Cleanup(func() { must.Succeed(t, cluster.Stop()) })
	must.Succeed(t, cluster.Form(t.Context()))
	report := func(pid int, installed string) string {
		return mustShell(t, repository, `printf '#!/bin/sh\necho %s\n' "$2" >"$1/systemctl"; chmod +x "$1/systemctl"
			ln -s "$3" "$1/objstore"; PATH=$1:$PATH python3 `+upgradeScript+` report "$1/unmounted" "$4"`,
			t.TempDir(), fmt.Sprint(pid), installed, node.Dirs[0])
	}

	running := report(node.Process.PID(), testcluster.MustBinary(t))
	expectVerdict(t, want, "", running)
	if want == "" && !strings.Contains(running, `"name": "first"`) {
		t.Errorf("the report lacks the cluster's members: %s", running)
	}
	must.Succeed(t, cluster.Stop())
	expectVerdict(t, want, "", report(0, binary))
}

func TestAnUpdateAcceptsThisVersionAndRelease06(t *testing.T) {
	current, last := testcluster.MustBinary(t), release.MustBinary(t, release.V06)
	t.Run("this version", func(t *testing.T) { checkVerdictOnNode(t, current, "") })
	t.Run("0.6", func(t *testing.T) { checkVerdictOnNode(t, last, "") })
}

func TestAnUpdateRefusesOlderReleases(t *testing.T) {
	testcluster.Soak(t)
	for commit, want := range map[string]string{release.V01: finalizeAdvice, release.V04: finalizeAdvice, release.V05: olderRelease} {
		t.Run(commit, func(t *testing.T) { checkVerdictOnNode(t, release.MustBinary(t, commit), want) })
	}
}
