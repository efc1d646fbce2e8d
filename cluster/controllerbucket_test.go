package cluster

import (
	"testing"
	"time"

	"objstore/metadata"
)

func TestTheControllerWaitsForTheGatewayBeforeItFinishesABucket(t *testing.T) {
	w, g := quiet(t)
	now := time.Unix(0, 0)
	leading := true
	c, err := NewController(ControllerConfig{BucketDeps: BucketDeps{Source: g, Spans: g}, Replicas: noChanges{}, Lister: g,
		Leading: func() bool { return leading }, Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	step := func(after time.Duration) BucketState {
		now = now.Add(after)
		w.run([]func(){func() { c.Pass(t.Context()) }})
		return w.view.Buckets["abc"].State
	}
	(&driver{t: t, s: w.s, n: 5000}).ok(Command{Op: OpCreateBucket, Bucket: "abc", BucketID: testID(3), Owner: "root"})
	w.view = w.s.View()
	if step(0) != BucketCreating || step(halfDoneGrace-1) != BucketCreating {
		t.Fatal("finished before the grace was over")
	}
	leading = false
	step(time.Hour)
	leading = true
	if step(0) != BucketCreating {
		t.Fatal("a new leadership must begin the grace anew")
	}
	if step(halfDoneGrace) != BucketActive {
		t.Fatal("not finished after the grace")
	}
	w.spans[testID(3)].sealed = true // a deletion that was thought to have failed
	for range DefaultGroupCount + 1 {
		now = now.Add(spanCheckInterval)
		w.run([]func(){func() { c.Pass(t.Context()) }})
	}
	if w.view.Buckets["abc"] != nil || len(w.spans) != 0 {
		t.Fatalf("a sealed bucket was not finished: %+v over %+v", w.view.Buckets["abc"], w.spans)
	}
}

func TestTheSpanOfAnUnknownBucketIsKeptDuringARecovery(t *testing.T) {
	w, g := quiet(t)
	c, err := NewController(ControllerConfig{BucketDeps: BucketDeps{Source: g, Spans: g}, Replicas: noChanges{}, Lister: noSpans{}, Leading: func() bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	w.spans[testID(3)] = &fakeSpan{group: 1}
	for _, state := range []string{"open", ""} {
		v := *w.view
		v.Setting = map[string]string{SettingRecovery: state}
		w.run([]func(){func() { c.checkSpan(t.Context(), &v, 1, &metadata.Span{Bucket: testID(3), Generation: 1}) }})
		if kept := len(w.spans) == 1; kept != v.Recovering() {
			t.Errorf("recovery %q: kept is %t", state, kept)
		}
	}
}
