package replication

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testdoc"
	"objstore/internal/test/testenv"
)

const (
	replicationPage = "../../docs/operations/replication.md"
	failoverPage    = "../../docs/operations/failover.md"
)

// documentedPolicy returns the replication page's first JSON block.
func (r *rig) documentedPolicy() string {
	blocks := testdoc.Blocks(r.T, replicationPage)
	return blocks[slices.IndexFunc(blocks, func(b testdoc.Block) bool { return b.Language == "json" })].Text
}

// leastPolicy returns a file with the manual's policy, for all buckets. Only objstore knows the
// action of the last statement, which keeps times.
func (r *rig) leastPolicy(keepTimes bool) string {
	var policy struct {
		Version   string
		Statement []json.RawMessage
	}
	r.Check(json.Unmarshal([]byte(strings.ReplaceAll(r.documentedPolicy(), "photos", "*")), &policy))
	if !keepTimes {
		policy.Statement = policy.Statement[:len(policy.Statement)-1]
	}
	text, err := json.Marshal(policy)
	r.Check(err)
	return must.TempFile(r, string(text))
}

// operator follows the manual. The first line of each shell block names the site where it runs.
type operator struct {
	*rig
	main, dr *site
	ca       string // the fingerprint in main's backup
	done     map[testdoc.Block]bool
}

// shellBlocks returns those of both pages, which have no heading in common.
func (o *operator) shellBlocks() []testdoc.Block {
	blocks := slices.Concat(testdoc.Blocks(o.T, replicationPage), testdoc.Blocks(o.T, failoverPage))
	return slices.DeleteFunc(blocks, func(b testdoc.Block) bool { return b.Language != "sh" })
}

// follow runs the shell blocks under a heading.
func (o *operator) follow(heading string) {
	o.Helper()
	blocks := slices.DeleteFunc(o.shellBlocks(), func(b testdoc.Block) bool { return b.Heading != heading })
	if len(blocks) == 0 {
		o.Fatalf("the manual has no shell block under %q", heading)
	}
	for _, b := range blocks {
		where, commands, _ := strings.Cut(b.Text, "\n")
		s := map[string]*site{"# At main": o.main, "# At dr": o.dr}[where]
		if s == nil {
			o.Fatalf("a block under %q names no site:\n%s", heading, b.Text)
		}
		commands = strings.NewReplacer("https://main.example:9000", o.main.URL, "https://dr.example:9000", o.dr.URL, "$CA", o.ca).Replace(commands)
		script := fmt.Sprintf("objstore() { %q \"$@\" --endpoint %s; }\naws() { %q --endpoint-url %s \"$@\"; }\n%s",
			o.binary, s.Nodes[0].Admin(), testenv.Program(o, "aws"), s.URL, commands)
		o.Exec(0, o.command(s, "bash", "-euc", script))
		o.done[b] = true
	}
}

// failBack follows the sections about failing back in the manual's order, except for one.
func (o *operator) failBack(skipped string) {
	o.Helper()
	var headings []string
	for _, b := range testdoc.Blocks(o.T, failoverPage) {
		if !slices.Contains(append([]string{"Fail over", "Resolve conflicts", skipped}, headings...), b.Heading) {
			headings = append(headings, b.Heading)
		}
	}
	for _, heading := range headings {
		if heading == "Move the clients back" {
			o.wait(o.dr, "photos", blocked)
			o.follow("Resolve conflicts")
		}
		o.follow(heading)
	}
}

// agree requires both sites to have the same versions with the same times, and no more than were written.
// For the keys that it has lost in a conflict, main has more.
func (o *operator) agree(written int, lost ...string) {
	o.Helper()
	want, atMain := o.Contents(o.dr.Server, "photos"), o.Contents(o.main.Server, "photos")
	for _, key := range lost {
		want[key] = atMain[key]
	}
	o.HasContents(o.main.Server, "photos", want)
	isLost := func(v minio.ObjectInfo) bool { return slices.Contains(lost, v.Key) }
	versions := o.versions(o.dr, "photos", "")
	o.sameTimes(slices.DeleteFunc(o.versions(o.main, "photos", ""), isLost), slices.DeleteFunc(slices.Clone(versions), isLost))
	if len(versions) != written {
		o.Fatalf("%d versions, want %d", len(versions), written)
	}
}

func TestTheManualFailsOverAndBack(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	trust := "SSL_CERT_FILE=" + r.cert.File
	o := &operator{rig: r, main: r.startSite(1, trust), dr: r.startSite(1, trust), done: map[testdoc.Block]bool{}}
	r.Check(os.WriteFile(filepath.Join(r.Home, "replicator.json"), []byte(r.documentedPolicy()), 0o600))
	r.LockedBucket(o.main.Server, "photos")
	for _, key := range []string{"cat.jpg", "edited", "deleted", "tagged", "stranded", "in use"} {
		r.Put(o.main.Server, "photos/"+key, "twin", stores.Retained("COMPLIANCE")...)
	}
	r.Put(o.main.Server, "photos/opaque", "secret", sseHeader, "aws:kms")
	o.follow("Prepare the destination")
	r.Check(os.Remove(filepath.Join(r.Home, "replicator.json"))) // failing back must not need this copy
	o.follow("Start replicating")
	o.follow("Check the copy")
	o.follow("Pause and resync")
	o.agree(7)
	r.admin(o.main, "user", "add", "trainer")
	r.Exec(0, r.Command(r.binary, "admin", "backup", "keygen", "backup.key"))
	o.ca = adminJSON[struct {
		CA string `json:"ca_fingerprint"`
	}](r, o.main, "backup", "main.backup", "--key-file", "backup.key.pub").CA

	o.follow("Fail over")
	r.Put(o.main.Server, "photos/stranded", "written at main only")
	r.Put(o.main.Server, "photos/only at main", "x")
	r.Remove(o.main.Server, "photos/in use", "")
	r.wait(o.main, "photos", timedOut)
	o.main.Nodes[0].Kill()
	r.Put(o.dr.Server, "photos/edited", "twin")
	r.Put(o.dr.Server, "photos/new", "x", holdHeader, "ON")
	r.Remove(o.dr.Server, "photos/deleted", "")
	r.Set(o.dr.Server, "photos/tagged", "tagging", stores.TagSet("by", "dr"))
	r.restart(o.main)
	r.Mentions(r.adminFails(o.main, 1, "replication", "resolve", "photos", "--sender-wins"), "run the command there")
	o.failBack("Replicate from a new cluster")
	for key, want := range map[string]string{"in use": "twin", "stranded": "twin", "only at main": "x"} {
		if atMain, atDR := r.served(o.main, "photos/"+key), r.served(o.dr, "photos/"+key); atMain != want || atDR != want {
			t.Errorf("%s is %q at main and %q at dr, want %q", key, atMain, atDR, want)
		}
	}
	r.Put(o.main.Server, "photos/edited", "twin")
	o.follow("Pause and resync")
	o.agree(12, "in use", "stranded")
	r.Mentions(r.Contents(o.main.Server, "photos")["tagged"], `"by":"dr"`)

	if toNewCluster := testcluster.SoakSize(false, true); !toNewCluster {
		return
	}
	r.destroy(o.main)
	o.follow("Fail over")
	r.Put(o.dr.Server, "photos/edited", "twin")
	o.main = r.startSite(1, trust)
	r.LockedBucket(o.main.Server, "photos")
	o.follow("Copy back")
	o.follow("Move the clients back")
	o.follow("Replicate from a new cluster")
	r.Put(o.main.Server, "photos/edited", "twin")
	o.follow("Start replicating")
	o.follow("Remove the way back")
	o.agree(14)

	for _, b := range o.shellBlocks() {
		if !o.done[b] {
			t.Errorf("no test runs this block under %q:\n%s", b.Heading, b.Text)
		}
	}
}

// conflicts applies each of the failover page's remedies to one key.
func conflicts(l *link) {
	l.start()
	l.put("sender-wins", "common")
	l.drain()
	received := map[string]string{}
	for key, lock := range map[string][]string{"sender-wins": nil, "receiver-wins": nil, "hidden": nil,
		"locked": stores.Retained("COMPLIANCE")} {
		received[key] = l.Put(l.to.Server, l.replica+"/"+key, "receiver", lock...)
		l.put(key, "sender")
	}
	holds := func(bodies map[string]string) {
		for key, want := range bodies {
			if _, got := l.Call(l.to.Server, http.MethodGet, l.replica+"/"+key, "", ""); string(got) != want {
				l.Errorf("%s holds the %s's version", key, got)
			}
		}
	}
	l.wait(l.from, l.bucket, blocked)
	listed := l.failures(l.from, l.bucket)
	if len(listed) != 4 || slices.ContainsFunc(listed, func(f admin.ReplicationFailure) bool { return f.Reason != admin.FailureConflict }) {
		l.Fatalf("want four conflicts, got %+v", listed)
	}
	holds(map[string]string{"sender-wins": "receiver", "receiver-wins": "receiver", "locked": "receiver"})

	l.Remove(l.to.Server, l.replica+"/sender-wins", received["sender-wins"])
	l.put("receiver-wins", "receiver")
	l.Remove(l.to.Server, l.replica+"/hidden", "")
	for _, key := range []string{"sender-wins", "hidden"} {
		l.await(l.from, key, func() bool { return l.status(key, "") == "COMPLETED" })
	}
	l.Mentions(l.adminFails(l.from, 2, "replication", "resolve", l.bucket), "add --sender-wins")
	l.admin(l.from, "replication", "resolve", l.bucket, "--sender-wins")
	l.drain()
	holds(map[string]string{"sender-wins": "sender", "receiver-wins": "receiver", "locked": "sender"})
	l.Call(l.to.Server, http.MethodHead, l.replica+"/locked", received["locked"], "")

	l.Put(l.to.Server, l.replica+"/locked", "receiver")
	l.put("locked", "sender")
	l.wait(l.from, l.bucket, blocked)
}
