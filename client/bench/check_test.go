package bench

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPutGetTouchesNoObjectTwiceAndLeavesNone(t *testing.T) {
	s, cfg := start(t)
	var seen sync.Map
	once := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, again := seen.LoadOrStore(r.Method+r.URL.Path, true); again {
			t.Errorf("a second %s of %s", r.Method, r.URL.Path)
		}
		s.ServeHTTP(w, r)
	}))
	defer once.Close()
	cfg.Endpoints = []string{once.URL}
	cfg.Op = PutGet
	cfg.Rounds = 1
	cfg.Verify = true
	cfg.Sizes = []int64{10, 70_000}
	rep, err := Run(t.Context(), cfg)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || len(rep.Rows) != 4 || len(s.objects) != 1 {
		t.Fatalf("%+v, %v; %d keys remain, expected only the bucket", rep, err, len(s.objects))
	}
	for i, row := range rep.Rows {
		if row.Op != []string{Put, Get}[i%2] || row.Ops != cfg.Count || !row.AsAsked() {
			t.Errorf("%+v", row)
		}
	}
}

func TestHostsThatAreReadyAtDifferentTimesStartTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want, starts := time.Now().Add(time.Minute), make(chan time.Time)
		for _, ready := range []time.Duration{time.Second, 59 * time.Second} {
			time.AfterFunc(ready, func() {
				awaitMultiple(t.Context(), time.Minute)
				starts <- time.Now()
			})
		}
		if a, b := <-starts, <-starts; !a.Equal(want) || !b.Equal(want) {
			t.Errorf("they started at %s and %s", a, b)
		}
	})
}
