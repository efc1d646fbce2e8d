package top

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func usageOf(c Counts, name string) Usage {
	for _, n := range c.Names {
		if n.Name == name {
			return n.Usage
		}
	}
	return Usage{}
}

// run lets time pass as the recorder's owner does.
func run(r *Recorder, d time.Duration) {
	for range d / (2 * time.Second) {
		<-time.After(2 * time.Second)
		r.Advance()
	}
}

func TestCountsAreExactUpToTheLimitWhateverTheConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder(strings.Clone)
		var senders sync.WaitGroup
		for range 8 {
			senders.Go(func() {
				for i := range MaxNames {
					r.Charge(&Names{Users: "alice", Clients: strconv.Itoa(i)}, Usage{1, 2, 3, 4, 5})
					if i%300 == 0 {
						run(r, 4*time.Second)
						r.Report()
					}
				}
			})
		}
		senders.Wait()
		got := r.Report().Lists
		clients := got[Clients]
		if len(clients.Names) != MaxNames || clients.MaxError != (Weight{}) || len(got[Buckets].Names) != 0 {
			t.Errorf("%d clients with the error %v, and the buckets %v", len(clients.Names), clients.MaxError, got[Buckets])
		}
		for _, c := range clients.Names {
			if c.Usage != (Usage{8, 16, 24, 32, 40}) {
				t.Fatalf("got %+v", c)
			}
		}
		if u := usageOf(got[Users], "alice"); u.Requests != 8*MaxNames {
			t.Errorf("alice has %+v", u)
		}
	})
}

func TestHeavyNamesSurviveAFloodAndNobodyIsOvercharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Log("seed", seed)
		random := rand.New(rand.NewPCG(seed, 0))
		r, truth := NewRecorder(strings.Clone), map[string]Usage{}
		var total Usage
		charge := func(name string, u Usage) {
			r.Charge(&Names{Clients: name}, u)
			total.Add(u)
			u.Add(truth[name])
			truth[name] = u
		}
		for i := range 100_000 {
			charge(strconv.Itoa(random.IntN(50_000)), Usage{Requests: 1, Sent: random.Uint64N(1 << 20)})
			if i > 50_000 && i%25 == 0 { // it comes late, and moves no byte
				charge("many requests", Usage{Requests: 1})
			}
			if i%20_000 == 0 {
				charge("many bytes", Usage{Requests: 1, Received: 1 << 30})
				run(r, step)
			}
		}
		got := r.Report().Lists[Clients]
		if got.MaxError.Requests > total.Requests/100 || got.MaxError.Bytes > total.Bytes()/100 {
			t.Errorf("the error is %+v of %+v", got.MaxError, total)
		}
		listed := map[string]Usage{}
		for _, c := range got.Names {
			listed[c.Name] = c.Usage
		}
		for name, want := range truth {
			u := listed[name]
			if u.Requests > want.Requests || u.Requests+got.MaxError.Requests < want.Requests ||
				u.Bytes() > want.Bytes() || u.Bytes()+got.MaxError.Bytes < want.Bytes() {
				t.Fatalf("%s has %+v instead of %+v, with the error %+v", name, u, want, got.MaxError)
			}
		}
		if listed["many requests"].Requests < 1900 || listed["many bytes"].Received != 5<<30 {
			t.Errorf("the heavy names have %+v and %+v", listed["many requests"], listed["many bytes"])
		}
	})
}

func heapBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Every request has a new key, user, bucket and client, and is slower than all before it.
//
//test:norace
func TestAMillionDistinctNamesDoNotGrowTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			requests = 1_000_000
			limit    = 20 << 20 // every list of every shard and step is full; one list of all names takes over 100 MiB
		)
		padding := strings.Repeat("x", 1000)
		before := heapBytes()
		r := NewRecorder(strings.Clone)
		r.shards = make([]shard, maxShards)
		for i := 1; i <= requests; i++ {
			key := strconv.Itoa(i) + padding
			name := key[:63]
			r.Charge(&Names{name, name, name, name}, Usage{Requests: 1, Sent: uint64(i)})
			r.AddSlow(&Slow{User: name, Key: key, Timing: Timing{Took: time.Second + time.Duration(i)}})
			if i%100_000 != 0 {
				continue
			}
			held := heapBytes() - before
			t.Logf("%d KiB after %d requests", held>>10, i)
			if held > limit {
				t.Fatalf("the lists hold %d bytes", held)
			}
			run(r, step)
		}
		if got := r.Report(); len(got.Slowest) != slowPerCause || !strings.HasPrefix(got.Slowest[0].Key, "1000000x") {
			t.Errorf("the slowest are %.200v", got.Slowest)
		}
		run(r, SlowWindow+step)
		if held := heapBytes() - before; held > 1<<20 {
			t.Errorf("the idle lists hold %d bytes", held)
		}
		runtime.KeepAlive(r)
	})
}

func TestLoadAndSlowRequestsLeaveWithTheirWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder(strings.Clone)
		run(r, 5*time.Minute+2*time.Second)
		r.Charge(&Names{Users: "alice"}, Usage{Requests: 1})
		r.AddSlow(&Slow{Timing: Timing{Took: time.Second}})
		var passed time.Duration
		for _, c := range []struct {
			after       time.Duration
			users, slow int
		}{{0, 1, 1}, {BusyWindow, 1, 1}, {BusyWindow + step, 0, 1}, {SlowWindow, 0, 1}, {SlowWindow + step, 0, 0}} {
			run(r, c.after-passed)
			passed = c.after
			got := r.Report()
			if len(got.Lists[Users].Names) != c.users || len(got.Slowest) != c.slow || got.Period != BusyWindow+2*time.Second {
				t.Errorf("after %v: %+v", c.after, got)
			}
		}
	})
}

func TestOnlyTimeThatTheSizeDoesNotExplainIsADelay(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		timing Timing
		want   time.Duration
	}{
		"small and slow":         {Timing{Took: 19 * s}, 19 * s},
		"large and healthy":      {Timing{Took: 60 * s, Client: 50 * s, Bytes: 5 << 30}, 0},
		"large and slow":         {Timing{Took: 100 * s, Bytes: 1 << 30}, 36 * s},
		"large, but queued":      {Timing{Took: 60 * s, Slot: 8 * s, Bytes: 5 << 30}, 8 * s},
		"more than time can say": {Timing{Took: s, Bytes: 1 << 63}, 0},
	} {
		if got := c.timing.Delay(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestNeitherStalledClientsNorOneUserFillTheSlowList(t *testing.T) {
	var s Slowest
	add := func(user string, took, client time.Duration) {
		s.Add(&Slow{User: user, Timing: Timing{Took: took, Client: client}})
	}
	count := func(user string) int {
		return len(slices.DeleteFunc(s.All(), func(r Slow) bool { return r.User != user }))
	}
	for i := range 100 {
		add(fmt.Sprint("stalled", i), 5*time.Minute, 5*time.Minute)
		add("greedy", time.Duration(10+i)*time.Second, 0)
	}
	if all := s.All(); count("greedy") != slowPerCause || len(all) != MaxSlow || all[0].Took != 109*time.Second {
		t.Fatalf("a lone user does not have the cluster's places: %+v", all)
	}
	for range 100 {
		add("modest", time.Second, 0)
		add("greedy", time.Minute, 0)
	}
	if all := s.All(); count("modest") != slowPerCause/2 || all[slowPerCause/2-1].Took != 105*time.Second {
		t.Errorf("two users do not share the places: %+v", all)
	}
}

// BenchmarkCharge measures what the lists and the bucket totals add to a request.
func BenchmarkCharge(b *testing.B) {
	r := NewRecorder(strings.Clone)
	var names [100]Names
	for i := range names {
		names[i] = Names{Users: "alice", Buckets: strconv.Itoa(i), Clients: "192.0.2.1"}
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		r.Charge(&names[i%len(names)], Usage{Requests: 1, Sent: 4096})
	}
}
