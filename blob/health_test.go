package blob

import (
	"context"
	"testing"
	"time"

	"objstore/internal/oerr"
)

func TestTheTimeoutFollowsTheSlowTail(t *testing.T) {
	const lo, hi, cold = time.Millisecond, time.Second, 77 * time.Millisecond
	var h Health
	took := func(n int, d time.Duration) {
		for range n {
			h.RecordLatency(ClassRead, d)
		}
	}
	expect := func(what string, lo, want time.Duration) {
		t.Helper()
		if got := h.Timeout(ClassRead, lo, hi, cold); got != want {
			t.Errorf("%s: %s, expected %s", what, got, want)
		}
	}
	expect("unknown drive", lo, cold)
	expect("unknown drive and a high minimum", 2*cold, 2*cold)
	took(63, 10*time.Millisecond)
	took(1, time.Minute)
	expect("steady drive with one outlier", lo, 40*time.Millisecond)
	took(64, time.Minute)
	expect("slow drive", lo, hi)
	h.AddLateWrites(1)
	expect("drive with a late shard", lo, lo)
	h.AddLateWrites(-1)
	took(64, time.Microsecond)
	expect("fast drive", lo, lo)
}

func TestSuspicionComesAndGoes(t *testing.T) {
	var h Health
	now := time.Now()
	h.RecordLostHedge(now)
	h.RecordLostHedge(now)
	if h.Suspect(now) {
		t.Error("two late reads made the drive suspect")
	}
	h.RecordLostHedge(now)
	if !h.Suspect(now) {
		t.Error("three late reads did not make the drive suspect")
	}
	h.RecordLatency(ClassRead, 1)
	if h.Suspect(now) {
		t.Error("a success did not clear it")
	}
	h.RecordFailure(oerr.E("x", oerr.Unavailable, nil), now)
	if !h.Suspect(now) || h.Suspect(now.Add(suspectFor)) {
		t.Error("a failure must make it suspect, for a while")
	}
	h.RecordLatency(ClassRead, 1)
	h.RecordFailure(oerr.E("x", oerr.DriveFull, nil), now)
	if h.Suspect(now) || !h.Full(now) {
		t.Error("a full drive is full, not suspect")
	}
	h.RecordFailure(context.Canceled, now)
	if h.Suspect(now) {
		t.Error("a cancelled request says nothing about the drive")
	}
}
