package traffic

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/internal/edge/top"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

func topRequests(t *testing.T, s *Service, mayList func(bucket string, id ident.ID, key string) bool) admin.TopRequests {
	t.Helper()
	got, err := s.TopRequests(t.Context(), mayList)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestTheBusiestAreSummedOverTheNodesThatAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(6) // the last one hangs
		n.handlers[5] = func(context.Context, wire.Peer, []byte) ([]byte, error) {
			return nil, oerr.Errorf("wire", oerr.Unavailable, "connection refused")
		}
		var s *Service
		for id := range ident.Node(4) {
			s = n.start(id + 1)
			for i := range 3 * shownNames { // on each node, these hide the next two
				s.recorder.Charge(&top.Names{top.Users: fmt.Sprint("local", id, i)}, top.Usage{Requests: 30, Sent: 1000})
			}
			s.recorder.Charge(&top.Names{top.Users: "requests"}, top.Usage{Requests: 10})
			s.recorder.Charge(&top.Names{top.Users: "bytes"}, top.Usage{Requests: 1, Received: 300, Sent: 200, RDMA: 100, Copied: 50})
		}
		pass(4 * time.Second)
		got := topRequests(t, s, nil)
		users := got.Users.Entries
		if len(users) != shownNames+1 || users[0] != (admin.Load{Name: "requests", Requests: 40}) || got.BusiestSeconds != 4 ||
			users[len(users)-1] != (admin.Load{Name: "bytes", Requests: 4, ReceivedBytes: 1200, SentBytes: 800, RDMABytes: 400, CopiedBytes: 200}) {
			t.Errorf("over %v seconds, the users are %+v", got.BusiestSeconds, users)
		}
		if m := got.Missing; len(m) != 2 || m[0].Name != "n5" || !strings.Contains(m[0].Error, "refused") ||
			m[1] != (admin.MissingNode{Node: 6, Name: "n6", Error: "no answer within 1s"}) {
			t.Errorf("missing: %+v", m)
		}
	})
}

func TestCallersWhoShareAGatheringSeeOnlyTheirOwnKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(2)
		s, id := n.start(1), ident.New()
		s.recorder.AddSlow(&top.Slow{Op: "ListBuckets", Timing: top.Timing{Took: time.Second}})
		n.start(2).recorder.AddSlow(&top.Slow{ID: "A1", Started: time.Now(), Op: "PutObject", Status: 200, User: "ann", Address: "192.0.2.1",
			Bucket: "b", BucketID: id, Key: "k", Timing: top.Timing{Took: 19 * time.Second, Slot: time.Second, Client: 15 * time.Second, Bytes: 5}})
		for _, allowed := range []bool{true, false, true} {
			want := admin.SlowRequest{ID: "A1", Started: time.Now().UTC(), Node: "n2", Operation: "PutObject", Status: 200, User: "ann",
				Client: "192.0.2.1", Bucket: "b", KeyHidden: !allowed, Bytes: 5, Seconds: 19, SlotSeconds: 1, ClientSeconds: 15, ClusterSeconds: 3}
			if allowed {
				want.Key = "k"
			}
			got := topRequests(t, s, func(bucket string, bucketID ident.ID, key string) bool {
				return allowed && bucket == "b" && bucketID == id && key == "k"
			}).Slowest
			if len(got) != 2 || got[0] != want || got[1].Node != "n1" || got[1].KeyHidden {
				t.Errorf("got %+v, want %+v first", got, want)
			}
		}
		if calls := n.calls.Load(); calls != 1 {
			t.Errorf("%d calls", calls)
		}
	})
}

func someTopReport() *top.Report {
	const us = time.Microsecond
	r := &top.Report{Period: 9 * us, Slowest: []top.Slow{{ID: "I", Op: "O", User: "U", Address: "A", Bucket: "B", BucketID: ident.ID{15: 7},
		Key: "K", Started: time.UnixMilli(21), Status: 200, Timing: top.Timing{Bytes: 22, Took: 23 * us, Slot: 24 * us, Client: 25 * us}}}}
	r.Lists[top.Buckets] = top.Counts{MaxError: top.Weight{Requests: 2, Bytes: 3},
		Names: []top.Count{{Name: "b", Usage: top.Usage{Requests: 11, Received: 12, Sent: 13, RDMA: 14, Copied: 15}}}}
	return r
}

func TestTopReportBytesAreAsDocumented(t *testing.T) {
	want := slices.Concat([]byte{1, 9, 0, 0, 0, 2, 3, 1, 1, 'b', 11, 12, 13, 14, 15, 0, 0, 0, 0, 0, 0,
		1, 1, 'I', 1, 'O', 1, 'U', 1, 'A', 1, 'B', 16}, make([]byte, 15), []byte{7, 1, 'K', 21, 0xc8, 0x01, 22, 23, 24, 25})
	if got := encodeTop(someTopReport()); !bytes.Equal(got, want) {
		t.Errorf("encoded as %v, want %v", got, want)
	}
	if got, err := decodeTop(append(want, "later fields"...)); err != nil || !reflect.DeepEqual(got, someTopReport()) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	for n := range want {
		if _, err := decodeTop(want[:n]); err == nil {
			t.Errorf("accepted the first %d bytes", n)
		}
	}
}

func TestTopReportsOutsideTheLimitsAreRefused(t *testing.T) {
	for _, more := range []int{0, 1} {
		for _, r := range []*top.Report{
			{Lists: [top.NumLists]top.Counts{{Names: make([]top.Count, top.MaxNames+more)}}},
			{Slowest: make([]top.Slow, top.MaxSlow+more)},
		} {
			if _, err := decodeTop(encodeTop(r)); (err != nil) != (more > 0) {
				t.Errorf("%d above a limit: %v", more, err)
			}
		}
	}
}

func FuzzDecodeTop(f *testing.F) {
	f.Add(encodeTop(someTopReport()))
	f.Add(encodeTop(new(top.Report)))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeTop(b)
		if err != nil {
			return
		}
		if again, err := decodeTop(encodeTop(r)); err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%+v became %+v, %v", r, again, err)
		}
		merged := mergeTop([]reply[top.Report]{{report: r}, {report: r}})
		if _, err := json.Marshal([]any{merged.lists, merged.slowest}); err != nil || len(merged.slowest) > top.MaxSlow {
			t.Fatalf("merged into %+v, %v", merged, err)
		}
	})
}
