package object

import (
	"strings"
	"testing"
	"time"

	"objstore/internal/ident"
)

func TestBadConfigurationIsRefusedAltogether(t *testing.T) {
	err := Config{MaxInline: 1 << 20, ReadTimeout: -1, LateCount: -1}.Validate()
	if err == nil {
		t.Fatal("accepted")
	}
	for _, want := range []string{"node number", "start id", "inline limit", "negative duration", "late shards"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q says nothing about %q", err, want)
		}
	}
	good := Config{Node: 1, StartID: ident.New()}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	if _, err := New(good, Deps{}); err == nil {
		t.Error("an engine without dependencies was made")
	}
}

// TestAReadOutlastsItsHedge: a shard that is late after HedgeMin has others stand in for it, which need time, too.
func TestAReadOutlastsItsHedge(t *testing.T) {
	for hedge, want := range map[time.Duration]time.Duration{0: 5 * time.Second, time.Second: 5 * time.Second, 10 * time.Second: 20 * time.Second} {
		if c := (Config{HedgeMin: hedge}).withDefaults(); c.ReadTimeout != want {
			t.Errorf("hedged after %s: a window may take %s, expected %s", hedge, c.ReadTimeout, want)
		}
	}
	if c := (Config{HedgeMin: 10 * time.Second, ReadTimeout: time.Second}).withDefaults(); c.ReadTimeout != time.Second {
		t.Errorf("what was set is %s now", c.ReadTimeout)
	}
}

func TestReportsAreRememberedWithinBounds(t *testing.T) {
	var m recentMap
	now := time.Now()
	k := badKey{ident.New(), 1}
	if !m.first(k, now) || m.first(k, now) || !m.first(k, now.Add(badForget)) {
		t.Error("a report must count once within badForget")
	}
	for range 3 * badMemory {
		m.first(badKey{ident.New(), 0}, now)
	}
	if len(m.m) > badMemory {
		t.Errorf("%d reports remembered", len(m.m))
	}
}
