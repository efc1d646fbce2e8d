package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// owners is a cluster whose users are named by number.
type owners struct {
	*driver
	buckets int
}

func newOwners(t *testing.T, level uint32) *owners {
	o := &owners{driver: formed(t, 1, 1)}
	o.ok(Command{Op: OpRaiseFormat, Format: level})
	for i := range 2 {
		name := fmt.Sprint("user", i)
		o.ok(Command{Op: OpCreateUser, IAM: &IAMChange{Name: name, UserID: testToken(i), Key: &NewKey{AccessKey: name, Sealed: "x"}}})
	}
	return o
}

func (o *owners) create(owner string) CommandResult {
	o.buckets++
	o.s.takeChanges()
	return o.apply(Command{Op: OpCreateBucket, Bucket: fmt.Sprint("bucket", o.buckets), BucketID: testID(o.buckets), Owner: owner})
}

func (o *owners) setCORS(b *Bucket, bytes int, byRoot bool) error {
	change := &IAMChange{Document: Bytes(strings.Repeat("x", bytes)), ByRoot: byRoot}
	return o.apply(Command{Op: OpSetCORS, Bucket: b.Name, BucketID: b.ID, IAM: change}).Err()
}

// fill gives an owner buckets with the largest CORS rules, and returns the first that gets none.
func (o *owners) fill(owner string) (*Bucket, error) {
	for {
		b := o.create(owner).Bucket
		if err := o.setCORS(b, MaxCORSBytes, false); err != nil {
			return b, err
		}
	}
}

//test:norace
func TestAnOwnerLeavesRoomForPoliciesOfOthers(t *testing.T) {
	o := newOwners(t, format.OwnerLimits)
	o.ok(Command{Op: OpUpdateUser, IAM: &IAMChange{Name: "user1", Limits: OwnerLimitsChange{AccessBytes: new(int64(MaxUserAccessBytes))}}})
	for user, total := range []int64{DefaultOwnerAccessBytes, MaxUserAccessBytes} {
		b, err := o.fill(testToken(user))
		if got := o.s.view.AccessBytes(); !oerr.Is(err, oerr.LimitExceeded) || got != total {
			t.Fatalf("user %d stopped at %d bytes, want %d: %v", user, got, total, err)
		}
		if err := o.setCORS(b, 100, true); err != nil {
			t.Errorf("root on a bucket of user %d: %v", user, err)
		}
		for _, bytes := range []int{100, 50, 0} {
			if err := o.setCORS(b, bytes, false); err != nil {
				t.Errorf("user %d cannot shrink to %d bytes: %v", user, bytes, err)
			}
		}
	}
	published, first := o.s.View(), o.s.view.Buckets["bucket1"]
	o.ok(*bucketCommand(OpBucketState, first, BucketActive))
	o.ok(*bucketCommand(OpBucketState, first, BucketDeleting))
	o.ok(*bucketCommand(OpRemoveBucket, first, 0))
	before, after := published.Owned[testToken(0)], o.s.view.Owned[testToken(0)]
	if after != (OwnerUse{before.Buckets - 1, before.AccessBytes - MaxCORSBytes}) {
		t.Errorf("removing a bucket changed the use from %+v to %+v", before, after)
	}
}

// applySource applies commands at once.
type applySource struct {
	Source
	d *driver
}

func (s applySource) Exec(_ context.Context, c *Command) (CommandResult, error) {
	return s.d.apply(*c), nil
}

func TestAnOwnerLeavesRoomForBucketsOfOthers(t *testing.T) {
	o := newOwners(t, format.OwnerLimits)
	// expectLimit creates buckets up to a total. All but the last few only take a place in the map.
	expectLimit := func(owner string, few, total int) {
		t.Helper()
		for len(o.s.view.Buckets) < total-few {
			o.s.view.Buckets[fmt.Sprint(len(o.s.view.Buckets))] = nil
		}
		for range few {
			if err := o.create(owner).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if o.create(owner).Code == 0 {
			t.Fatalf("bucket %d was created", total+1)
		}
		if _, err := CreateBucket(t.Context(), BucketDeps{Source: applySource{d: o.driver}}, "more", owner); !oerr.Is(err, oerr.TooManyBuckets) {
			t.Errorf("bucket %d: %v", total+1, err)
		}
	}
	expectLimit(testToken(0), DefaultOwnerBuckets, DefaultOwnerBuckets)
	expectLimit(testToken(1), 2, MaxUserBuckets)
	expectLimit(RootID, 2, MaxBuckets)
}

//test:norace
func TestOwnerLimitsAndOwnershipNeedLevelThree(t *testing.T) {
	o := newOwners(t, format.Identities)
	_, err := o.fill(testToken(0))
	if o.s.view.AccessBytes() != MaxAccessBytes {
		t.Errorf("level 2 refused early: %v", err)
	}
	for o.buckets <= DefaultOwnerBuckets {
		if err := o.create(testToken(0)).Err(); err != nil {
			t.Fatalf("level 2 refused bucket %d: %v", o.buckets, err)
		}
	}
	b := o.s.view.Buckets["bucket1"]
	ownership := Command{Op: OpSetOwnership, Bucket: b.Name, BucketID: b.ID, IAM: &IAMChange{Disabled: new(true)}}
	for _, err := range []error{o.s.view.CheckEntry(encoded(t, ownership)), o.apply(ownership).Err()} {
		if !oerr.Is(err, oerr.NotImplemented) {
			t.Errorf("%s: got %v", ownership.Op, err)
		}
	}
	for _, change := range []IAMChange{{ByRoot: true}, {Limits: OwnerLimitsChange{Buckets: new(int64)}}} {
		if err := o.s.view.CheckEntry(encoded(t, Command{Op: OpUpdateUser, IAM: &change})); !oerr.Is(err, oerr.NotImplemented) {
			t.Errorf("%+v: got %v", change, err)
		}
	}
}
