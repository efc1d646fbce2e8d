package replicator

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/copier"
	"objstore/internal/ident"
	"objstore/metadata"
	dt "objstore/replication/internal/delivery/deliverytest"
)

// startWith replicates some keys under a rule that copies markers.
func (r *rig) startWith(keys ...string) {
	r.setFilters(metadata.ReplicationFilter{DeleteMarkers: true})
	for _, key := range keys {
		r.Put(key)
	}
	r.arrivesIn(time.Minute)
	r.take()
}

func (r *rig) remove(key string) { r.Do(&metadata.Command{Op: metadata.OpDelete, Key: key}) }

func (r *rig) purge(key string) {
	r.Do(&metadata.Command{Op: metadata.OpDeleteVersion, Key: key, Target: r.versions(key)[0].VersionID()})
}

// slow makes the copies of some keys take a number of seconds.
func (r *rig) slow(seconds map[string]int) {
	r.behave(func(ctx context.Context, key string, send func(int) error) error {
		return sendFor(ctx, seconds[key], send)
	})
}

// lagsAfter expects, after some time, that just these keys lack the copy of their newest entry.
func (r *rig) lagsAfter(d time.Duration, want string) {
	r.Helper()
	r.Pass(d)
	r.mu.Lock()
	defer r.mu.Unlock()
	var keys []string
	for _, v := range r.versions("") {
		if v.Latest && r.copies[copyID{r.target().URL, v.VersionID()}] == "" {
			keys = append(keys, v.Key)
		}
	}
	dt.Expect(r.T, "keys that lag", strings.Join(keys, " "), want)
}

func TestAManifestWaitsForItsDataAndADeleteForBoth(t *testing.T) {
	for name, disturb := range map[string]func(*rig){
		"undisturbed": func(*rig) {},
		"new leader":  func(r *rig) { r.Lead(2) },
	} {
		t.Run(name, func(t *testing.T) {
			test(t, func(r *rig) {
				r.startWith("manifest", "old")
				r.slow(map[string]int{"data": 60})
				r.Put("data")
				r.Put("manifest")
				r.remove("old")
				r.Put("new")
				r.lagsAfter(20*time.Second, "data manifest old")
				disturb(r)
				r.lagsAfter(20*time.Second, "data manifest old")
				r.slow(map[string]int{"manifest": 100})
				r.lagsAfter(time.Minute, "manifest old")
				r.slow(nil)
				r.arrivesIn(2 * time.Minute)
			})
		})
	}
}

func TestABacklogDoesNotCopyAKeyWithItsLaterMarker(t *testing.T) {
	test(t, func(r *rig) {
		r.startWith()
		r.Lead(0)
		first := r.Put("first")
		r.Put("second")
		r.remove("first")
		r.slow(map[string]int{"second": 4})
		r.Lead(2)
		r.lagsAfter(3*time.Second, "first second")
		dt.Expect(r.T, "status", r.status("first", first), metadata.ReplicationCompleted)
		r.arrivesIn(time.Minute)
	})
}

func TestOnlyOverwritesOfOneBurstGoTogether(t *testing.T) {
	for _, c := range []struct {
		body string
		gap  time.Duration
		lag  string
	}{{"", 900 * time.Millisecond, "a"}, {"", time.Second, "a b"}, {"larger", 0, "a b"}} {
		test(t, func(r *rig) {
			r.startWith("a", "b")
			r.slow(map[string]int{"a": 4, "new": 1})
			r.Put("new")
			r.Do(&metadata.Command{Op: metadata.OpPut, Key: "a", Body: []byte(c.body),
				Version: &metadata.Version{ID: ident.New(), Inline: true, Size: int64(len(c.body))}})
			r.Pass(c.gap)
			r.Put("b")
			r.lagsAfter(2*time.Second, c.lag)
			r.arrivesIn(time.Minute)
		})
	}
}

func TestAFailingKeyHoldsDeletesForALimitedTime(t *testing.T) {
	for err, limit := range map[error]time.Duration{errRefused: 20 * time.Second, copier.ErrUnavailable: 10 * time.Minute} {
		test(t, func(r *rig) {
			r.startWith("old")
			r.fail("data", err)
			r.Put("data")
			r.remove("old")
			r.lagsAfter(limit/2, "data old")
			r.lagsAfter(limit/2, "data")
		})
	}
}

func TestARefusedKeyThatIsRewrittenHoldsOthersOnlyOnce(t *testing.T) {
	test(t, func(r *rig) {
		r.startWith("manifest")
		r.fail("bad", errRefused)
		for range 30 {
			r.Put("bad")
			r.Pass(time.Second)
			r.Put("manifest")
			r.Pass(time.Second)
		}
		r.lagsAfter(time.Second, "bad")
	})
}

func TestOneBadResponseToALongCopyKeepsTheOrder(t *testing.T) {
	test(t, func(r *rig) {
		r.startWith("old")
		r.behave(func(ctx context.Context, _ string, send func(int) error) error {
			_ = sendFor(ctx, 60, send)
			return errRefused
		})
		r.Put("data")
		r.remove("old")
		r.Pass(20 * time.Second)
		r.Lead(2)
		r.Pass(20 * time.Second)
		r.slow(map[string]int{"data": 60})
		r.lagsAfter(80*time.Second, "data old")
		r.arrivesIn(5 * time.Minute)
	})
}

func TestSlowOverwritesKeepUpWithASteadyWriter(t *testing.T) {
	for _, seconds := range []int{2, 8} {
		test(t, func(r *rig) {
			r.fill("key", 200)
			r.startWith()
			r.behave(func(ctx context.Context, _ string, send func(int) error) error {
				return sendFor(ctx, seconds*len(ctx.Value(attemptKey{}).(*attempt).task.Changes), send)
			})
			for i := range 200 {
				r.Put(fmt.Sprintf("key%05d", i))
				r.Pass(500 * time.Millisecond)
			}
			r.arrivesIn(30 * time.Second)
		})
	}
}

func TestARollbackIsPendingAndSurvivesARefusalOrAGap(t *testing.T) {
	for _, gap := range []bool{false, true} {
		test(t, func(r *rig) {
			r.startWith("key", "key", "only", "untouched")
			r.Lead(0)
			r.strays = []string{"key", "only", "untouched"}
			r.purge("key")
			r.purge("only")
			if gap {
				r.dropLog()
			}
			dt.Expect(r.T, "status", r.status("key", metadata.VersionID{}), metadata.ReplicationPending)
			r.fail("", errRefused)
			r.Lead(2)
			r.Pass(time.Minute)
			dt.Expect(r.T, "status", r.status("key", metadata.VersionID{}), metadata.ReplicationFailed)
			r.fail("", nil)
			r.take()
			r.arrivesIn(time.Minute)
			logged := map[string]bool{}
			for _, q := range r.take() {
				logged[q.Key] = q.Removed != nil
			}
			dt.Expect(r.T, "requests", fmt.Sprint(logged), fmt.Sprint(map[string]bool{"key": !gap, "only": !gap}))
		})
	}
}

func TestASweepFindsTheSelectedKeysThatTheSourceLacks(t *testing.T) {
	test(t, func(r *rig) {
		r.strays = strings.Fields("a/1 a/2 a/3 a/4 a/plain/1 b/1 c/1 c/2 c/3")
		r.Put("a/2")
		r.fail("c/2", copier.ErrUnavailable)
		r.setFilters(metadata.ReplicationFilter{Prefix: "c/", DeleteMarkers: true}, metadata.ReplicationFilter{Prefix: "a/plain/"},
			metadata.ReplicationFilter{Prefix: "a/", DeleteMarkers: true})
		asked := func() string {
			var keys []string
			for _, q := range r.take() {
				keys = append(keys, q.Key)
			}
			return strings.Join(distinct(keys), " ")
		}
		r.Pass(time.Minute)
		r.Lead(0)
		dt.Expect(r.T, "keys", asked(), "a/1 a/2 a/3 a/4 c/1 c/2 c/3")
		r.fail("", nil)
		r.Lead(2)
		r.arrivesIn(time.Minute)
		dt.Expect(r.T, "keys of the next leader", asked(), "c/2 c/3")
	})
}

func TestOnlyAnotherIdentityStartsAWalk(t *testing.T) {
	for identity, walks := range map[string]bool{"first": false, metadata.DestinationUnknown: false, "second": true} {
		test(t, func(r *rig) {
			r.startWith("old")
			r.identity = identity
			clear(r.copies)
			r.Put("new")
			r.lagsAfter(time.Minute, map[bool]string{false: "old"}[walks])
		})
	}
}

func TestTheSenderWinsOnlyTheConflictsSoFar(t *testing.T) {
	test(t, func(r *rig) {
		r.startWith()
		r.fail("", copier.ErrConflict)
		r.Put("before")
		r.Pass(time.Minute)
		r.Lead(0)
		r.take()
		r.control(metadata.ResolveConflicts)
		dt.Expect(r.T, "a wait would end", r.state().Attempted(1), false)
		r.Put("later")
		r.fail("", nil)
		r.Lead(2)
		r.arrivesIn(5 * time.Second)
		for _, q := range r.take() {
			dt.Expect(r.T, q.Key+" wins", !q.SenderWins.IsZero(), q.Key == "before")
		}
	})
}
