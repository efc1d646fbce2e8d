package compat

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// Release 0.4 is killed with logged changes and events, and either a walk or the retry rows of
// refused keys and a long copy. The rules' author is a user, of whose request that release stored nothing.
func TestBacklogsOfRelease04Continue(t *testing.T) {
	testcluster.Soak(t)
	for _, work := range []string{"walk", "retries"} {
		t.Run(work, func(t *testing.T) { continueBacklogs(t, work) })
	}
}

func continueBacklogs(t *testing.T, work string) {
	c, n := startAlone(t, release04)
	m, f := manifest{}, backlog{}
	r := startReceivers(t, current)
	var blocked atomic.Bool
	r.siteURL = obstruct(t, r.site.nodes[0], &blocked)
	author, err := n.admin.CreateUser(t.Context(), "author", admin.UserRequest{AccessChange: admin.AccessChange{Attach: []string{"admin"}}})
	must.Succeed(t, err)
	n.s3 = s3.New(n.s3.Options(), func(o *s3.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(author.Key.AccessKey, author.Key.Secret, "")
	})
	r.subscribe(m, n)
	r.hook.Close()
	blocked.Store(true)

	w := m.writer(t, n, sourceBucket)
	if work == "retries" {
		f.addBacklog(w, "refused/")
		c.awaitReplication("the refusals", func(b admin.Backlog) bool { return b.Failed == 2 && b.Pending == 0 })
		n.expectOutput(t, "", "target", "set", "site", "--rate", "128KiB")
		w.put("long", 12<<20)
		w.put("short", 100)
		// Once the cursor has passed both changes, only the row of the long copy is pending.
		c.awaitReplication("a long copy", func(b admin.Backlog) bool { return b.Pending == 1 })
	}
	n.expectOutput(t, "", "replication", "pause", sourceBucket)
	if work == "walk" {
		f.addBacklog(w, "walked/")
		n.expectOutput(t, "", "replication", "resync", sourceBucket)
		c.awaitReplication("a walk", func(b admin.Backlog) bool { return b.Walk != nil })
	}
	f.addBacklog(w, "logged/")
	c.stop(syscall.SIGKILL, n)

	c.open(release04, n)
	blocked.Store(false)
	n.expectOutput(t, "", "target", "set", "site", "--rate", "0")
	r.stop()
	r.start(current)
	n.expectOutput(t, "", "replication", "resume", sourceBucket)
	c.awaitReplication("the retries", func(b admin.Backlog) bool { return b.Failed == 0 })
	c.awaitDelivered(m, f, r)

	f.addBacklog(w, "new/")
	c.awaitDelivered(m, f, r)
}

// obstruct returns the URL of a proxy. While blocked, it refuses the uploads under refused/.
func obstruct(t *testing.T, site *node, blocked *atomic.Bool) string {
	target, err := url.Parse(site.S3())
	must.Succeed(t, err)
	pass := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if !blocked.Load() || q.Method != http.MethodPut || !strings.Contains(q.URL.Path, "/refused/") {
			pass.ServeHTTP(w, q)
			return
		}
		_, _ = io.Copy(io.Discard, q.Body) // the node may have left
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func (c *testCluster) awaitReplication(what string, met func(admin.Backlog) bool) {
	c.t.Helper()
	c.poll(what, func() error {
		list, err := c.running()[0].admin.Backlogs(c.t.Context(), admin.BacklogQuery{Kind: admin.BacklogReplication})
		if err == nil && (len(list.Backlogs) != 1 || !met(list.Backlogs[0])) {
			err = fmt.Errorf("the backlogs are %+v", list)
		}
		return err
	})
}
