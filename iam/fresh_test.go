package iam_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

// advance moves the clock of a synctest bubble.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestANewRightWorksAtOnceThroughAnotherNode(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	other := c.AddNode()
	alice := other.Identify(c.AddUser("alice", iam.Change{}).AccessKey, "")
	_, err := c.Authority.UpdateUser(t.Context(), "alice", attach("read-only"))
	must(t, err)
	expect(t, other, alice, "s3:GetObject data/k")

	before, req := other.Source.Syncs(), request("s3:PutObject data/k")
	req.Arrived = time.Now()
	for range 100 {
		wantKind(t, other.Authority.Authorize(t.Context(), alice, req), oerr.PermissionDenied)
	}
	if n := other.Source.Syncs() - before; n > 2 {
		t.Errorf("the denials of one request cost %d reads", n)
	}
}

// The other node gets no entries from Raft here, so the periodic read alone must hold the bound.
func TestARevokedKeyStopsWorkingWithinTwoSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := iamtest.New(t, iamtest.Options{})
		key := c.AddUser("alice", iam.Change{}).AccessKey
		other := c.AddNode()
		go other.Authority.Run(t.Context())
		synctest.Wait()
		must(t, c.Authority.DeleteKey(t.Context(), key))
		other.Identify(key, "")
		advance(2*time.Second - 1)
		if _, err := other.Authority.Identify(t.Context(), key, ""); !errors.Is(err, iam.ErrUnknownKey) {
			t.Fatalf("got %v", err)
		}
	})
}

func TestANodeThatIsCutOffStopsAfterMaxAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withBucket(t, iamtest.Options{MaxAge: time.Minute})
		must(t, c.Authority.SetBucketPolicy(t.Context(), "data", onData("Allow", "s3:GetObject")))
		alice, root := c.AddUser("alice", attach("admin")), c.Root()
		go c.Authority.Run(t.Context())
		advance(time.Hour)
		c.Source.Fail(errors.New("cut off"))
		advance(time.Minute - time.Second)
		expect(t, c, alice, "s3:GetObject data/k")
		wantKind(t, c.Authority.Authorize(t.Context(), nil, request("s3:PutObject data/k")), oerr.Unavailable)
		_, err := c.Authority.Identify(t.Context(), "unknown", "")
		wantKind(t, err, oerr.Unavailable)

		advance(time.Second)
		restarted := iam.New(iam.Config{Source: c.Source, Keys: c.Keys, MaxAge: time.Minute})
		for _, a := range []*iam.Authority{c.Authority, restarted} {
			for _, who := range []*iam.Identity{alice, root, nil} {
				wantKind(t, a.Authorize(t.Context(), who, request("s3:GetObject data/k")), oerr.Unavailable)
			}
			wantKind(t, a.Authorize(t.Context(), alice, request("admin:GetInfo")), oerr.Unavailable)
			must(t, a.Authorize(t.Context(), root, request("admin:GetInfo")))
			// Root's key may be revoked, and these would give it lasting power if group 0 returned during the request.
			for _, action := range []string{"admin:CreateJoinToken", "admin:CreateBackup", "admin:CreateKey", "admin:UpdateKey", "admin:DeleteKey", "admin:PutPolicy"} {
				wantKind(t, a.Authorize(t.Context(), root, request(action)), oerr.Unavailable)
			}
		}
		c.Source.Fail(nil)
		wantKind(t, restarted.DeleteUser(t.Context(), "alice"), oerr.Unavailable)
		must(t, restarted.Authorize(t.Context(), alice, request("s3:GetObject data/k")))
	})
}

func TestRootMayFinalizeAtEveryOldLevel(t *testing.T) {
	for level := uint32(format.Oldest); level < format.Newest; level++ {
		c := iamtest.New(t, iamtest.Options{Format: level, MaxAge: time.Hour})
		rights := []string{"admin:GetUpgrade", "admin:FinalizeUpgrade", "admin:GetConfig"}
		expect(t, c, c.Root(), rights...)
		expect(t, c, nil, "!admin:FinalizeUpgrade")
		if level >= format.Identities {
			expect(t, c, c.AddUser("boss", attach("admin")), rights...)
			expect(t, c, c.AddUser("watcher", attach("monitor")), "admin:GetUpgrade", "!admin:FinalizeUpgrade")
		}
	}
}

// slowSource takes three seconds for a read.
type slowSource struct{ *iamtest.Source }

func (s slowSource) Sync(ctx context.Context) (*cluster.View, error) {
	v, err := s.Source.Sync(ctx)
	<-time.After(3 * time.Second)
	return v, err
}

func TestAgeCountsFromTheStartOfARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := iamtest.New(t, iamtest.Options{})
		a := iam.New(iam.Config{Source: slowSource{c.Source}, Keys: c.Keys, MaxAge: 4 * time.Second})
		must(t, a.Authorize(t.Context(), c.Root(), request("s3:ListAllMyBuckets")))
		advance(time.Second)
		wantKind(t, a.Stale(), oerr.Unavailable)
		if a.ConfirmedWithin(4*time.Second) || !a.ConfirmedWithin(4*time.Second+1) {
			t.Error("the copy is not exactly 4 s old")
		}
	})
}

func TestLookupsOfUnknownKeysAreBoundedAndShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := iamtest.New(t, iamtest.Options{})
		a := iam.New(iam.Config{Source: slowSource{c.Source}, Keys: c.Keys})
		results := make(chan error)
		for range 100 {
			go func() {
				_, err := a.Identify(t.Context(), "unknown", "")
				results <- err
			}()
		}
		for range 84 {
			wantKind(t, <-results, oerr.Busy)
		}
		for range 16 {
			wantKind(t, <-results, oerr.PermissionDenied)
		}
		if n := c.Source.Syncs(); n > 2 {
			t.Errorf("%d reads", n)
		}
	})
}

// A console page makes many optional checks, and root needs its diagnosis most when the node is cut off.
func TestANodeThatIsCutOffDoesNotDelayOptionalChecksOrDiagnosis(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	root := c.Root()
	a := iam.New(iam.Config{Source: c.Source, Keys: c.Keys, MaxAge: time.Minute})
	optional := request("s3:ListAllMyBuckets")
	optional.Optional = true
	c.Source.Fail(errors.New("cut off"))
	before := c.Source.Syncs()
	wantKind(t, a.Authorize(t.Context(), root, optional), oerr.Unavailable) // nothing has failed yet, so this one reads
	wantKind(t, a.Authorize(t.Context(), root, optional), oerr.Unavailable)
	must(t, a.Authorize(t.Context(), root, request("admin:GetInfo")))
	if n := c.Source.Syncs() - before; n != 1 {
		t.Errorf("%d reads, expected 1", n)
	}
}
