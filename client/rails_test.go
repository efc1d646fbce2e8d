package client

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// twoRails are equally fast. The first is the primary one.
const twoRails = "mlx5_1:1,mlx5_1:2"

// byRail chooses the handler by the request's source address.
func byRail(primary, second http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.RemoteAddr, "10.2.0.1:") {
			second(w, r)
		} else {
			primary(w, r)
		}
	}
}

func repeat(t *testing.T, c *Client, operation string, times int) []RailStatus {
	t.Helper()
	for range times {
		must(t, runOperation(t, c, operation))
	}
	return c.Rails()
}

func TestConfigSelectsTheRails(t *testing.T) {
	for cfg, want := range map[Config]int{{}: 5, {Transport: TransportDC}: 4, {Device: "mlx5_1"}: 1, {Port: 1}: 1,
		{Adapters: "mlx5_1"}: 2, {Adapters: "mlx5_3,mlx5_3:1,mlx5_0"}: 2, {HTTPOnly: true}: 0} {
		cfg.Endpoint = "http://127.0.0.1"
		if got := newTestClient(t, cfg).Rails(); len(got) != want {
			t.Errorf("%+v: %+v, expected %d rails", cfg, got, want)
		}
	}
	for _, cfg := range []Config{{Adapters: "mlx5_0:x"}, {Adapters: "mlx5_0", Device: "mlx5_0"}} {
		cfg.Endpoint = "http://127.0.0.1"
		cfg.AccessKey = "a"
		cfg.SecretKey = "b"
		if _, err := New(cfg); !IsInvalidArgument(err) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestRailsAreLoadedInProportionToTheirRates(t *testing.T) {
	c := clientOf(t, Config{Adapters: "mlx5_1,mlx5_3"}, succeed)
	for range 8 {
		_, _, err := c.awaitLink(t.Context(), call{node: c.nodes.all()[0], route: &route{}, transfers: true}, nil)
		must(t, err)
	}
	for _, rail := range c.nodes.rails {
		if rail.running != rail.mbps()/50_000 {
			t.Errorf("%s has %d of 8 transfers", rail, rail.running)
		}
	}
}

func TestAFailedRailIsAvoidedAndTriedAgainLater(t *testing.T) {
	for name, failure := range map[string]http.HandlerFunc{
		"put no_answer": withReason(500, "InternalError", "no_answer"), "put address": withReason(403, "AccessDenied", "address"),
		"put lid": withReason(501, "NotImplemented", "lid"), "put policy": refuse(403, "AccessDenied"), "get lost": hangUp,
	} {
		var repaired atomic.Bool
		c := clientOf(t, Config{Adapters: twoRails}, byRail(succeed, func(w http.ResponseWriter, r *http.Request) {
			if repaired.Load() {
				succeed(w, r)
			} else {
				failure(w, r)
			}
		}))
		if r := repeat(t, c, name[:3], 6); r[0].Bytes != 6 || r[1].Failures != 1 || !r[1].Avoided || c.Nodes()[0].Failures > 0 {
			t.Errorf("%s: %+v, %+v", name, r, c.Nodes())
		}
		repaired.Store(true)
		k := c.nodes.all()[0].links[1]
		k.health.retryAt, k.rail.health.retryAt = time.Now(), time.Now()
		if r := repeat(t, c, name[:3], 6); r[1].Bytes != 3 || r[1].Avoided {
			t.Errorf("%s, after the repair: %+v", name, r)
		}
	}
}

func TestARailIsAvoidedAsAWholeOnlyAfterFailuresAtSeveralNodes(t *testing.T) {
	bad := byRail(succeed, withReason(500, "InternalError", "no_answer"))
	if r := repeat(t, clientOf(t, Config{Adapters: twoRails}, bad, bad, bad, bad, bad), "get", 20); r[1].Failures != nodesToBlameRail {
		t.Errorf("no node is reachable: %+v", r)
	}
	if r := repeat(t, clientOf(t, Config{Adapters: twoRails}, succeed, bad, succeed), "get", 20); r[1].Failures != 1 || r[1].Bytes < 5 {
		t.Errorf("one node is unreachable: %+v", r)
	}
}

func TestAnUploadWithAnUnknownOutcomeDoesNotMoveToAnotherRail(t *testing.T) {
	for _, failure := range []http.HandlerFunc{hangUp, withReason(500, "InternalError", "internal"), withReason(500, "InternalError", "other")} {
		c := clientOf(t, Config{Adapters: twoRails}, byRail(failure, succeed))
		if err := runOperation(t, c, "put"); !IsOutcomeUnknown(err) || c.Rails()[1].Bytes > 0 {
			t.Errorf("%v, %+v", err, c.Rails())
		}
	}
}

func TestIfNoRailWorksThePrimaryOneDecides(t *testing.T) {
	denied, declined := withReason(403, "AccessDenied", "address"), withReason(501, "NotImplemented", "lid")
	for want, handler := range map[string]http.HandlerFunc{"lid": byRail(declined, denied), "": byRail(denied, declined)} {
		c := clientOf(t, Config{Adapters: twoRails}, handler)
		for range 3 {
			res, err := c.Put(t.Context(), "bucket", "key", bufferOf(t, c, 1), 1)
			if res.Declined != want || ownError(err) != (want == "") {
				t.Errorf("expected the decline %q: %+v, %v", want, res, err)
			}
		}
	}
}

func TestRequestsLeaveASilentPrimaryRail(t *testing.T) {
	for _, operation := range []string{"get", "head"} {
		c := clientOf(t, Config{Adapters: twoRails}, byRail(hang, succeed))
		c.nodes.timing.checkEvery, c.nodes.timing.checkTimeout = time.Millisecond, 20*time.Millisecond
		c.nodes.linkWorked(c.nodes.all()[0].links[1], 0) // so it stays usable if a busy machine misses a check
		must(t, runOperation(t, c, operation))
	}
}

func TestTheOnlyNodeIsAwaitedUnlessAnotherRailAnswers(t *testing.T) {
	t.Run("the other rail hangs", func(t *testing.T) { testOnlyNodeIsAwaited(t, hang) })
	t.Run("the other rail fails", func(t *testing.T) { testOnlyNodeIsAwaited(t, hangUp) })
}

func testOnlyNodeIsAwaited(t *testing.T, otherRail http.HandlerFunc) {
	var checks atomic.Int64
	checked := make(chan struct{})
	c := clientOf(t, Config{Adapters: twoRails}, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/-/live" {
			if checks.Add(1) == 6 {
				close(checked)
			}
			byRail(hang, otherRail)(w, r)
			return
		}
		select {
		case <-checked:
			succeed(w, r)
		case <-r.Context().Done():
		}
	})
	c.nodes.timing.checkEvery, c.nodes.timing.checkTimeout = time.Millisecond, 20*time.Millisecond
	must(t, runOperation(t, c, "put"))
}

func TestAFurtherRailGivesWayAtTheMemlockLimit(t *testing.T) {
	c := clientOf(t, Config{Adapters: twoRails}, succeed)
	b := bufferOf(t, c, 100)
	expect := func(reads int, pinned int64) {
		t.Helper()
		for range reads {
			if res, err := c.Get(t.Context(), "bucket", "key", b, 0, 0); err != nil || !res.RDMA {
				t.Fatalf("%+v, %v", res, err)
			}
		}
		if got := registrations(c); got != pinned {
			t.Fatalf("%d registrations, expected %d", got, pinned)
		}
	}
	expect(2, 1) // the first transfer on a rail leaves nothing pinned
	expect(2, 2)
	injectFault(t, "nopin any 12 1")
	bufferOf(t, c, 100) // takes the place of the spare key
	injectFault(t, "nopin any 12 -1")
	expect(4, 2)
}
