package events

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// startMC runs mc in the background, with the alias "store".
func (r *rig) startMC(s stores.Server, args ...string) *testcluster.Process {
	cmd := r.mcCommand(args...)
	cmd.Env = append(cmd.Env, s.Alias("store"))
	p, err := testcluster.StartProcess(cmd, filepath.Join(r.TempDir(), "mc.log"))
	r.Check(err)
	r.Cleanup(p.Kill)
	return p
}

// startWatch returns once mc watch receives events.
func (r *rig) startWatch(s, writer stores.Server, bucket string) *testcluster.Process {
	p := r.startMC(s, "watch", "--json", "store/"+bucket)
	testwait.Await(r, "mc watch to start", func() error {
		r.Check(p.Err())
		r.Put(writer, bucket+"/probe", "x")
		return hasPrinted(p, "/probe")
	})
	return p
}

func hasPrinted(p *testcluster.Process, text string) error {
	if out := p.Output(); !strings.Contains(out, text) {
		return fmt.Errorf("no %q in: %s", text, testcluster.Tail(out))
	}
	return nil
}

// lastWords waits until mc watch has ended with an error, and returns the names of its events for "key N".
func (r *rig) lastWords(p *testcluster.Process) (events []string) {
	r.Helper()
	r.Check(p.Wait())
	r.Check(hasPrinted(p, `"status":"error"`))
	for _, m := range regexp.MustCompile(`/(key \d+)","type":"s3:Object(\w+)`).FindAllStringSubmatch(p.Output(), -1) {
		events = append(events, m[2]+" "+m[1])
	}
	return events
}

func (r *rig) mirrorWithWatch() {
	r.mc("mb", "n1/mirrored")
	dir := r.TempDir()
	r.Put(r.nodes[1], "mirrored/old", "x")
	p := r.startMC(r.nodes[0], "mirror", "--watch", "store/mirrored", dir)
	for _, key := range []string{"old", "new +ä"} {
		testwait.Await(r, "the copy of "+key, func() error {
			r.Check(p.Err())
			r.Put(r.nodes[1], "mirrored/"+key, "x")
			_, err := os.Stat(filepath.Join(dir, key))
			return err
		})
	}
	if strings.Contains(p.Output(), "Unable to watch") {
		r.Error(p.Output())
	}
}

func (r *rig) watchThroughFailures() {
	const bucket = "watched"
	r.newBucket(bucket, r.addWebhook("locator").arn)
	group := r.awaitBacklog(bucket, "locator", current).Group
	r.mc("event", "remove", "--force", "n1/"+bucket)
	user, leader := r.addUser("watcher", "s3-admin"), r.leader(group)
	var others []int
	for i, n := range r.cluster.Nodes {
		if n.Name != leader {
			others = append(others, i)
		}
	}
	gateway, writer := r.nodes[others[0]], r.nodes[others[1]]
	user.URL = gateway.URL
	ofUser, ofRoot := r.startWatch(user, writer, bucket), r.startWatch(gateway, writer, bucket)

	var created, removed []string
	count := testcluster.SoakSize(20, 2000)
	for i := range count {
		if i == count/2 {
			r.objstore("dev", "kill", leader)
		}
		key := fmt.Sprintf("key %04d", i)
		r.Put(writer, bucket+"/"+key, "x")
		created, removed = append(created, "Created "+key), append(removed, "Removed "+key)
	}
	testwait.Await(r, "the last event", func() error { return hasPrinted(ofUser, fmt.Sprintf("key %04d", count-1)) })
	r.objstore("admin", "key", "remove", user.AccessKey)
	if got := r.lastWords(ofUser); !slices.Equal(got, created) {
		r.Errorf("across the election: %q", got)
	}
	r.mc("rb", "--force", r.cluster.Nodes[others[1]].Name+"/"+bucket)
	if got := r.lastWords(ofRoot); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Concat(created, removed)) {
		r.Errorf("until the bucket's end: %q", got)
	}
	r.stopWatchedNode(others[0])
}

func (r *rig) stopWatchedNode(i int) {
	s := r.nodes[i]
	r.Call(s, "PUT", "quiet", "", "")
	q, err := s.Raw().NewRequest(r.Context(), http.MethodGet, s.URL+"/quiet?events=s3%3AObjectCreated%3APut", nil)
	r.Check(err)
	resp, err := new(http.Transport).RoundTrip(q)
	r.Check(err)
	defer resp.Body.Close()
	r.Check(r.cluster.Refresh())
	r.Check(syscall.Kill(r.cluster.Nodes[i].PID, syscall.SIGTERM))
	if body, err := io.ReadAll(resp.Body); !strings.Contains(string(body), "The node is shutting down") || !errors.Is(err, io.ErrUnexpectedEOF) {
		r.Errorf("%s, %v", body, err)
	}
}
