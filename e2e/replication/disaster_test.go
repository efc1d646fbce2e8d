package replication

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/ssetest"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// plaintext fills the bodies of encrypted objects.
const plaintext = "plaintext-marker"

func TestAnotherNodeTakesOverFromALeaderThatDiesWhileCopying(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source := r.startSite(3, smallLog)
	survivesFaults(r, source, 1, r.newLink(source, r.startDestination()))
}

func TestThreeNodesReplicateThroughFaultsUntilTheyAreDestroyed(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	r := newRig(t)
	source := r.startSite(3, smallLog)
	dr := r.startDestination()
	other := r.startMinIO()
	survivesFaults(r, source, 3, r.newLink(source, dr), r.newLink(source, other))
	destroyedUnderLoad(r, source, 300, dr, other)
}

// survivesFaults loses responses throughout, kills leaders while they copy, and overflows the log.
func survivesFaults(r *rig, source *site, kills int, links ...*link) {
	dropped := make([]atomic.Int64, len(links))
	for _, l := range links {
		l.start()
	}
	for round := range kills {
		// The leader dies while it waits for the response to a write that has taken effect.
		killed, release := context.WithCancel(r.Context())
		for _, l := range links {
			var held atomic.Bool
			l.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
				stores.Edit(w, q, pass, func(http.Header, []byte) {
					if stores.WritesObject(q) {
						held.Store(true)
						<-killed.Done()
					}
				})
			})
			l.writeHistories(round)
			r.await(source, "a write in flight", held.Load)
		}
		r.leader(source).Kill()
		for i, l := range links {
			l.inject(dropping(7, &dropped[i]))
		}
		release()
		for _, l := range links { // a later write would leave a duplicate until the key's recheck
			r.await(source, "the end of the dead leader's requests", func() bool { return l.open.Load() == 0 })
		}
		for _, l := range links {
			if len(source.Running()) > 0 { // the new leader needs nothing from the dead one
				l.drain()
			}
		}
		r.restart(source)
		for _, l := range links {
			l.converges()
		}
	}
	for i, l := range links {
		l.inject(unreachable)
		l.writeHistories(0)
		l.overflow()
		l.inject(dropping(7, &dropped[i]))
	}
	for i, l := range links {
		l.converges()
		l.resyncWritesNothing()
		if dropped[i].Load() == 0 {
			r.Error("no response was dropped")
		}
	}
}

// writeHistories adds versions that no ETag tells apart, and changes each key's oldest version.
func (l *link) writeHistories(round int) {
	for i := range testcluster.SoakSize(3, 12) {
		key := fmt.Sprint("key-", i, "-of-many")
		l.put(key, "twin", stores.Retained("COMPLIANCE")...)
		l.put(key, "twin", holdHeader, "ON", tagsHeader, fmt.Sprint("round=", round))
		l.remove(key, "")
		if i%3 == 0 {
			l.PutParts(l.from.Server, l.bucket, key, 20_000)
		}
		history := l.versions(l.from, l.bucket, key)
		l.set(key, "tagging&versionId="+history[len(history)-1].VersionID, stores.TagSet("versions", fmt.Sprint(len(history))))
	}
}

// leader returns the node that leads the site's only metadata group.
func (r *rig) leader(s *site) (leader *testcluster.Node) {
	r.await(s, "a leader among all voters", func() bool {
		info := adminJSON[admin.Info](r, s, "info")
		for _, g := range info.Groups {
			if len(slices.DeleteFunc(g.Members, func(m admin.MemberInfo) bool { return m.Learner })) != len(s.Nodes) {
				return false
			}
		}
		if name := testcluster.Leader(&info, 1); name != "" {
			leader = s.Nodes[slices.IndexFunc(s.Nodes, func(c *testcluster.Node) bool { return c.Name == name })]
		}
		return leader != nil
	})
	return leader
}

// written is an acknowledged version. No other has its body.
type written struct {
	key, version, body string
	options            minio.PutObjectOptions
}

// load writes to a bucket and asks for the versions' status, until its context ends.
type load struct {
	*link
	completed []written    // read it after run has returned
	count     atomic.Int64 // of completed
}

func (l *load) run(ctx context.Context) {
	var pending []written
	for i := 0; retry.Pause(ctx, 20*time.Millisecond); i++ {
		w := nthVersion(i)
		// Requests fail once the source is destroyed.
		info, err := l.from.PutObject(ctx, l.bucket, w.key, strings.NewReader(w.body), int64(len(w.body)), w.options)
		w.version = info.VersionID
		if err == nil {
			pending = append(pending, w)
		}
		for len(pending) > 0 {
			o, err := l.from.StatObject(ctx, l.bucket, pending[0].key, minio.StatObjectOptions{VersionID: pending[0].version})
			if err != nil || o.ReplicationStatus != "COMPLETED" {
				break
			}
			l.completed, pending = append(l.completed, pending[0]), pending[1:]
			l.count.Add(1)
		}
	}
}

// nthVersion cycles through sizes, locks and encryption modes, and gives each key five versions.
func nthVersion(i int) written {
	kms, _ := encrypt.NewSSEKMS("default", nil) // only a context can be invalid
	o := minio.PutObjectOptions{SendContentMd5: true, UserTags: map[string]string{"n": fmt.Sprint(i)},
		ServerSideEncryption: []encrypt.ServerSide{nil, encrypt.NewSSE(), kms}[i%3],
		Mode:                 []minio.RetentionMode{"", "", minio.Governance, minio.Compliance}[i%4]}
	if o.Mode != "" {
		o.RetainUntilDate = time.Now().AddDate(1, 0, i).Truncate(time.Second)
	}
	if i%2 == 1 {
		o.LegalHold = minio.LegalHoldEnabled
	}
	filler := "public"
	if o.ServerSideEncryption != nil {
		filler = plaintext
	}
	return written{key: fmt.Sprint("k", i/5), body: fmt.Sprint(i, strings.Repeat(filler, 1+i%7*400)), options: o}
}

// destroyedUnderLoad ends the source once it has reported a number of versions as replicated.
func destroyedUnderLoad(r *rig, source *site, versions int64, dr, other *site) {
	links := []*link{r.newLink(source, dr), r.newLink(source, other)}
	ctx, stop := context.WithCancel(r.Context())
	defer stop()
	var writers sync.WaitGroup
	var loads []*load
	for _, l := range links {
		l.start()
		each := &load{link: l}
		loads = append(loads, each)
		writers.Go(func() { each.run(ctx) })
	}
	for _, l := range loads {
		r.await(source, "replicated versions", func() bool { return l.count.Load() >= versions })
	}
	// The network fails first, so a status that runs ahead of the copies names a version that is lost.
	for _, l := range links {
		l.inject(unreachable)
	}
	for _, l := range links {
		r.await(source, "a backlog", func() bool { return l.backlog().State == admin.BacklogFailing })
	}
	r.destroy(source)
	stop()
	writers.Wait()
	for _, l := range loads {
		l.verify()
	}
	r.Check(dr.Stop())
	for _, dir := range []string{dr.Nodes[0].Dirs[0], other.Dir} {
		if file := ssetest.Search(r.T, dir, plaintext)[plaintext]; file != "" {
			r.Errorf("plaintext in %s", file)
		}
	}
}

// verify requires one exact copy of each version that the source has reported as replicated.
func (l *load) verify() {
	copies := map[string][]string{} // by key and body
	for _, o := range l.versions(l.to, l.replica, "") {
		h, body := l.Call(l.to.Server, http.MethodGet, l.replica+"/"+o.Key, "versionId="+o.VersionID, "")
		tags, err := l.to.GetObjectTagging(l.Context(), l.replica, o.Key, minio.GetObjectTaggingOptions{VersionID: o.VersionID})
		l.Check(err)
		id := o.Key + " " + string(body)
		copies[id] = append(copies[id], protection(h, tags.ToMap()))
	}
	for _, w := range l.completed {
		got, want := copies[w.key+" "+w.body], protection(w.options.Header(), w.options.UserTags)
		if !slices.Equal(got, []string{want}) {
			l.Errorf("%s, version %s, has the copies %q, want %q", w.key, w.version, got, want)
		}
	}
	l.Logf("%d versions were reported as replicated, and %d had arrived", len(l.completed), len(copies))
}

// protection describes a version's encryption, locks and tags.
func protection(h http.Header, tags map[string]string) string {
	until, _ := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date")) // zero without retention
	return fmt.Sprintln(h.Get(sseHeader), h.Get("X-Amz-Object-Lock-Mode"), until.UTC(), h.Get(holdHeader) == "ON", tags)
}

func restoredBackup(r *rig, source, dr *site) {
	l, node := r.newLink(source, dr), source.Nodes[0]
	l.start()
	l.put("held", "x")
	l.drain()
	l.inject(unreachable) // the backup holds a backlog, which must not be replayed
	l.put("tagged", "x", tagsHeader, "age=old")
	l.put("overwritten", "old")
	l.put("deleted", "x")
	r.Exec(0, r.Command(node.Binary, "admin", "backup", "keygen", "key"))
	r.admin(source, "backup", "backup", "--key-file", "key")
	l.set("tagged", "tagging", stores.TagSet("age", "new"))
	l.set("tagged", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	l.inject(healthy)
	l.drain()
	l.set("overwritten", "tagging", stores.TagSet("age", "newer than the copy"))
	l.put("overwritten", "new")
	l.remove("deleted", "")
	l.put("later", "x")
	l.converges()
	want := r.Contents(l.to.Server, l.replica)

	node.Kill()
	l.writes.Store(0)
	for _, name := range []string{"meta", "replicas.json"} {
		r.Check(os.RemoveAll(filepath.Join(node.Dirs[0], name)))
	}
	r.Exec(0, r.Command(node.Binary, "recover", "--backup", "backup", "--key-file", "key", "--yes",
		"--internode", node.Internode(), node.Dirs[0]))
	r.restart(source)
	l.put("recovered", "x")
	report := adminJSON[struct{ Summary admin.RecoverySummary }](r, source, "recovery", "report")
	r.admin(source, "recovery", "finish", "--confirm", report.Summary.Confirm)
	r.wait(source, l.bucket, paused)
	// Another bucket's copy shows that the leader has started to deliver.
	witness := r.newLink(source, l.to)
	witness.start()
	witness.put("k", "x")
	witness.converges()
	if b := l.backlog(); b.PausedBy != admin.PausedByRecovery || l.writes.Load() > 0 {
		r.Fatalf("%d writes after the recovery: %+v", l.writes.Load(), b)
	}
	l.hasStatus("recovered", "", "PENDING")
	r.HasContents(l.to.Server, l.replica, want)

	l.set("held", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	l.control("resume")
	r.wait(source, l.bucket, blocked)
	r.Mentions(r.admin(source, "replication", "failed", l.bucket), "\noverwritten", "\ndeleted", "\nlater")
	now := r.Contents(source.Server, l.bucket)
	want["recovered"], want["held"] = now["recovered"], now["held"]
	r.HasContents(l.to.Server, l.replica, want)
}
