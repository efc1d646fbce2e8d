package fabric

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/oerr"
)

// fakeShards stands for objstore's transport.
type fakeShards struct {
	mu   sync.Mutex
	each func(to uint32) LoadResult
	to   [][]uint32 // of each call
}

func (s *fakeShards) Move(_ context.Context, to []uint32, d time.Duration) []LoadResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to = append(s.to, to)
	var out []LoadResult
	for _, id := range to {
		r := s.each(id)
		r.Time = d
		out = append(out, r)
	}
	return out
}

// cluster is a few running nodes, as the admin port of any of them reaches them.
type cluster struct {
	systems  []*fixture
	services []*Service
	shards   []*fakeShards
	nodes    []*NodeFacts
	reasons  []map[string]uint64
	load     *fakeLoad
	lose     func(Question) error // instead of an answer that was given
	time     time.Duration        // of a phase, and to settle; 0: a millisecond
}

func newCluster(t *testing.T, base string, n int) *cluster {
	t.Helper()
	c := &cluster{load: &fakeLoad{reads: func() LoadResult { return LoadResult{Bytes: testMiB << 20} }}, lose: func(Question) error { return nil }}
	for i := range n {
		f := edited(t, base, "", "")
		sys := lockedSystem(f.system())
		sys.Name = fmt.Sprintf("machine%d", i+1)
		facts, reasons := &NodeFacts{ID: uint32(i + 1), Rails: []string{"rxe0:1"}, PoolBytes: 64 << 20}, map[string]uint64{}
		if base == "mlx5" {
			facts.Rails = []string{"mlx5_0:1"}
		}
		sys.Node, sys.Fallbacks = func() *NodeFacts { return facts }, func() map[string]uint64 {
			out := map[string]uint64{}
			for k, v := range reasons {
				out[k] = v
			}
			return out
		}
		shards := &fakeShards{each: func(uint32) LoadResult {
			return LoadResult{Bytes: testMiB << 20, Carried: map[string]uint64{"rdma": testMiB << 20}}
		}}
		s := NewService(sys, c.load, shards)
		t.Cleanup(func() {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
		c.systems, c.services, c.shards = append(c.systems, f), append(c.services, s), append(c.shards, shards)
		c.nodes, c.reasons = append(c.nodes, facts), append(c.reasons, reasons)
	}
	return c
}

// dial reaches n1, n2, and so on, through JSON as a real way would.
func (c *cluster) dial(_ context.Context, name string) (Remote, error) {
	var i int
	if _, err := fmt.Sscanf(name, "n%d", &i); err != nil {
		return nil, err
	}
	return NewAsked(func(ctx context.Context, q Question) (Answer, error) {
		var over Question
		b, err := json.Marshal(q)
		if err == nil {
			err = json.Unmarshal(b, &over)
		}
		if err != nil {
			return Answer{}, err
		}
		a, err := c.services[i-1].Ask(ctx, over)
		if lost := c.lose(q); lost != nil {
			return Answer{}, lost
		}
		return a, err
	}), nil
}

// run does a whole cluster check with active tests, and sees that nothing is left open.
func (c *cluster) run(t *testing.T) *Report {
	t.Helper()
	var names []string
	for i := range c.services {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	members, remotes := Collect(t.Context(), names, c.dial, 0)
	for _, m := range members {
		if m.Err != nil {
			t.Fatal(m.Err)
		}
	}
	r := JudgeCluster(members, time.Now(), DefaultOptions())
	took := cmp.Or(c.time, time.Millisecond)
	phases, err := Active(t.Context(), members, remotes, ActiveOptions{Options: DefaultOptions(), Time: took, Settle: min(took, maxSettle), Chunk: DefaultChunk})
	if err != nil {
		t.Fatal(err)
	}
	r.Add(phases...)
	for _, x := range remotes {
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	}
	c.load.mu.Lock()
	defer c.load.mu.Unlock()
	if c.load.open != 0 {
		t.Errorf("%d ends are open", c.load.open)
	}
	for i, s := range c.services {
		s.mu.Lock()
		if len(s.mu.held) != 0 {
			t.Errorf("node %d holds %d sessions", i+1, len(s.mu.held))
		}
		s.mu.Unlock()
	}
	return r
}

func on(layer string) func(Result) bool { return func(x Result) bool { return x.Layer == layer } }

func TestRunningNodesAreCheckedWithoutAgentsAndThroughTheirTransport(t *testing.T) {
	c := newCluster(t, "rxe", 3)
	r := c.run(t)
	if !has(r, "active.carried", Pass, "200 MiB by RDMA") || !slices.ContainsFunc(r.Results, on(L6)) || has(r, "active.carried", Fail) {
		t.Errorf("\n%s", table(t, r, true))
	}
	if has(r, "active.carried", Pass, "MiB/s") {
		t.Errorf("the speed of emulated devices is said:\n%s", table(t, r, true))
	}
	if has(r, "active.loss", Pass, "n3 n1 to n2") || has(r, "active.link", Pass, "n3 n1 to n2") {
		t.Errorf("a host that only looks on is judged as if it took part:\n%s", table(t, r, true))
	}
	kinds := map[string]int{}
	for _, x := range r.Results {
		if x.Layer == L7 && x.Check == "active.transfer" && x.Verdict == Pass {
			kinds[x.Subject]++
		}
	}
	for _, want := range []string{"n1 to n2", "n2 to n3", "n3 to n1", "2 to n1", "2 to n2", "2 to n3", "all-to-all"} {
		if kinds[want] != 1 {
			t.Errorf("phase %q ran %d times through the transport, expected once: %v", want, kinds[want], kinds)
		}
	}
	if want := "[[2] [2] [3] [2 3]]"; fmt.Sprint(c.shards[0].to) != want {
		t.Errorf("node 1 was asked to move to %v, expected %s", c.shards[0].to, want)
	}
	if _, there := r.Facts["machine2 rxe0 firmware"]; !there {
		t.Errorf("facts are not kept under the hosts' own names: %v", r.Facts)
	}
}

func TestShardsThatWentByTCPAreFAILWithTheReason(t *testing.T) {
	c := newCluster(t, "rxe", 2)
	c.shards[1].each = func(uint32) LoadResult {
		c.reasons[1]["retry"] += 3
		c.reasons[1]["checksum"]++
		return LoadResult{Bytes: 9 << 20, Carried: map[string]uint64{"rdma": 8 << 20, "tcp": 1 << 20}}
	}
	r := c.run(t)
	if !has(r, "active.carried", Fail, "n2 to n1", "8 MiB by RDMA and 1048576 bytes by TCP", "retry 3") || !has(r, "active.carried", Pass, "n1 to n2") {
		t.Errorf("\n%s", table(t, r, true))
	}
	if !has(r, "active.payload", Fail, "n2 to n1", "1 shards") {
		t.Errorf("a shard that arrived damaged is not named:\n%s", table(t, r, true))
	}
	c = newCluster(t, "rxe", 2)
	c.shards[0].each = func(uint32) LoadResult { return LoadResult{Err: "it went away"} }
	if r := c.run(t); !has(r, "active.transfer", Fail, "n1 to n2: it went away") {
		t.Errorf("\n%s", table(t, r, true))
	}
}

func TestNodesWithRDMAOffAreCheckedAndTakeNoPartInLayerSeven(t *testing.T) {
	c := newCluster(t, "rxe", 3)
	c.nodes[1].Rails = []string{}
	r := c.run(t)
	if !has(r, "active.carried", Unknown, "n2", "OBJ_RDMA_INTERNODE is off there") || !has(r, "active.carried", Pass, "n1 to n3") {
		t.Errorf("\n%s", table(t, r, true))
	}
	for i := range c.nodes {
		c.nodes[i].Rails = []string{}
	}
	if r := c.run(t); slices.ContainsFunc(r.Results, on(L7)) || !slices.ContainsFunc(r.Results, on(L6)) {
		t.Errorf("with RDMA off everywhere:\n%s", table(t, r, true))
	}
}

// TestLossOnAHostThatOnlyLooksOnIsSeen: pauses spread, and what they do to a third host counts.
func TestLossOnAHostThatOnlyLooksOnIsSeen(t *testing.T) {
	c := newCluster(t, "rxe", 3)
	n := 0
	c.shards[0].each = func(to uint32) LoadResult {
		if n++; n == 1 {
			mustTree(c.systems[2], "sys/class/infiniband/rxe0/ports/1/hw_counters/out_of_seq_request = 9")
		}
		return LoadResult{Bytes: 1 << 20, Carried: map[string]uint64{"rdma": 1 << 20}}
	}
	if r := c.run(t); !has(r, "active.loss", Fail, "n3 n1 to n2", "out_of_seq_request 9") {
		t.Errorf("\n%s", table(t, r, false))
	}
}

func TestOnHardwareTheTransportHasToTravelOnTheLosslessPriority(t *testing.T) {
	c := newCluster(t, "mlx5", 2)
	if r := c.run(t); !has(r, "active.carried", Pass, "100 MiB by RDMA, ", "MiB/s") {
		t.Errorf("the speed of hardware is not said:\n%s", table(t, r, true))
	} else if !has(r, "active.priority", Fail, "n1 n1 to n2", "all ports") {
		t.Errorf("bytes on no priority:\n%s", table(t, r, false))
	}
	c = newCluster(t, "mlx5", 2)
	for i := range c.shards {
		sent := uint64(99120003312)
		c.shards[i].each = func(uint32) LoadResult {
			sent += testMiB << 20
			mustKernel(c.systems[i], fmt.Sprintf("ens1f0np0 stat tx_prio3_bytes %d", sent))
			return LoadResult{Bytes: testMiB << 20, Carried: map[string]uint64{"rdma": testMiB << 20}}
		}
	}
	r := c.run(t)
	if !slices.ContainsFunc(r.Results, func(x Result) bool {
		return x.Check == "active.priority" && x.Layer == L7 && x.Verdict == Pass && x.Host == "n2" && strings.Contains(x.Read, "100 MiB on priority 3")
	}) {
		t.Errorf("\n%s", table(t, r, true))
	}
}

func TestAnAnswerThatWasLostIsAskedForAgainAndNothingIsDoneTwice(t *testing.T) {
	c := newCluster(t, "rxe", 2)
	lost := map[string]bool{}
	var mu sync.Mutex
	c.lose = func(q Question) error {
		mu.Lock()
		defer mu.Unlock()
		key := fmt.Sprint(q.Session, q.Number)
		if q.Op != opMove && q.Number != 5 || lost[key] {
			return nil
		}
		lost[key] = true
		return oerr.Errorf("test", oerr.Unavailable, "the connection broke")
	}
	r := c.run(t)
	if has(r, "active.transfer", Fail) || len(lost) == 0 {
		t.Errorf("%d answers were lost:\n%s", len(lost), table(t, r, false))
	}
	if want := "[[2] [2]]"; fmt.Sprint(c.shards[0].to) != want {
		t.Errorf("node 1 was asked to move to %v, expected %s", c.shards[0].to, want)
	}
}

// TestANodeThatIsOnlyReadFromStaysForTheLongestPhase: nothing is asked of it meanwhile.
func TestANodeThatIsOnlyReadFromStaysForTheLongestPhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "rxe", 2)
		c.time = MaxPhase
		c.load.reads = func() LoadResult {
			time.Sleep(MaxPhase)
			return LoadResult{Bytes: testMiB << 20}
		}
		if r := c.run(t); has(r, "active.transfer", Fail) || has(r, "active.link", Unknown) {
			t.Errorf("\n%s", table(t, r, false))
		}
	})
}

// TestAQuestionThatGotLostIsNotTheLast: a node that could not be reached for a while answers the next one, and none before it.
func TestAQuestionThatGotLostIsNotTheLast(t *testing.T) {
	s := newCluster(t, "rxe", 1).services[0]
	for _, q := range []struct {
		number  uint64
		refused bool
	}{{1, false}, {3, false}, {2, true}, {1, true}, {3, false}, {4, false}} {
		_, err := s.Ask(t.Context(), Question{Session: "s", Number: q.number, Op: opSamples})
		if q.refused != oerr.Is(err, oerr.InvalidArgument) || !q.refused && err != nil {
			t.Errorf("question %d: %v, refused expected: %t", q.number, err, q.refused)
		}
	}
}

func TestAServiceKeepsItsLimitsAndOrder(t *testing.T) {
	c := newCluster(t, "rxe", 1)
	s := c.services[0]
	ask := func(session string, number uint64, op string) error {
		_, err := s.Ask(t.Context(), Question{Session: session, Number: number, Op: op})
		return err
	}
	for i := range maxSessions {
		if err := ask(fmt.Sprint(i), 1, opSamples); err != nil {
			t.Fatal(err)
		}
	}
	for _, bad := range []struct {
		session string
		number  uint64
		kind    oerr.Kind
	}{{"one more", 1, oerr.Busy}, {"0", 0, oerr.InvalidArgument}, {"unknown", 2, oerr.InvalidArgument}, {"", 1, oerr.InvalidArgument}} {
		if err := ask(bad.session, bad.number, opSamples); !oerr.Is(err, bad.kind) {
			t.Errorf("session %q, question %d: %v, expected %s", bad.session, bad.number, err, bad.kind)
		}
	}
	if err := ask("1", 9, opEnd); err != nil {
		t.Error(err)
	}
	if err := ask("one more", 1, opSamples); err != nil {
		t.Errorf("after a session ended: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := ask("0", 2, opSamples); !oerr.Is(err, oerr.Closed) {
		t.Errorf("after close: %v", err)
	}
}

func TestEndingASessionAndClosingAServiceStopWhatIsUnderWay(t *testing.T) {
	c := newCluster(t, "rxe", 1)
	s := c.services[0]
	s.answerer.sys.LLDP, s.answerer.sys.LLDPWait = silent{}, time.Hour
	body, err := json.Marshal(hostBody{LLDP: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	gone, cancel := context.WithCancel(t.Context()) // who asks does not wait, and the question stays
	cancel()
	if _, err := s.Ask(gone, Question{Session: "s", Number: 1, Op: opHost, Body: body}); !errors.Is(err, context.Canceled) {
		t.Fatalf("a question that takes an hour: %v", err)
	}
	other := Question{Session: "t", Number: 1, Op: opHost, Body: body}
	if _, err := s.Ask(gone, other); !errors.Is(err, context.Canceled) {
		t.Fatalf("another one: %v", err)
	}
	if a, err := s.Ask(t.Context(), Question{Session: "t", Op: opEnd}); err != nil || !a.Done { // the test's own limit is the deadline
		t.Errorf("the end of a session whose question is under way: %+v, %v", a, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// silent is a switch that says nothing.
type silent struct{}

func (silent) Frame(ctx context.Context, _ string) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func FuzzQuestion(f *testing.F) {
	f.Add(uint64(1), opMove, []byte(`{"to":[1],"time_ns":1}`))
	f.Add(uint64(1), opOpen, []byte(`{"spec":{"bytes":4096}}`))
	f.Add(uint64(2), opRun, []byte(`{"ends":[1],"time_ns":1}`))
	f.Fuzz(func(t *testing.T, number uint64, op string, body []byte) {
		s := NewService(System{Root: NewRoot(faultFS{&fixture{}}), Now: time.Now}, nil, nil)
		a, err := s.Ask(t.Context(), Question{Session: "s", Number: number, Op: op, Body: body})
		needsNoDevice := op == opEnd || op == opHost || op == opSamples || (op == opRun && string(a.Body) == "[]") // a run of no ends
		if err == nil && !needsNoDevice && a.Done && a.Err == "" {
			t.Errorf("%q %q was done: %s", op, body, a.Body)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestARunningNodeIsJudgedByWhatItUses(t *testing.T) {
	judge := func(facts NodeFacts) *Report {
		sys := edited(t, "mlx5", "", "proc/self/limits = Max locked memory 1073741824 1073741824 bytes\\nMax open files 1048576 1048576 files\nproc/self/status = CapEff:\t0").system()
		sys.Node = func() *NodeFacts { return &facts }
		return JudgeHost(sys.ReadHost(t.Context(), 0), DefaultOptions())
	}
	if r := judge(NodeFacts{Rails: []string{"mlx5_7:1"}}); !has(r, "device.present", Fail) {
		t.Errorf("a port that is not there:\n%s", table(t, r, false))
	}
	if r := judge(NodeFacts{Rails: []string{"mlx5_0:1"}, PoolBytes: 2 << 30, Pages: "4 KiB pages"}); !has(r, "limit.memlock", Fail, "1024 MiB") || !has(r, "memory.huge-pages", Warn, "2048 MiB has 4 KiB pages") {
		t.Errorf("a pool that does not fit:\n%s", table(t, r, true))
	}
	if r := judge(NodeFacts{Rails: []string{"mlx5_0:1"}, PoolBytes: 512 << 20, HugePages: true, Pages: "huge pages"}); !has(r, "limit.memlock", Warn) || !has(r, "memory.huge-pages", Pass, "has huge pages") {
		t.Errorf("a pool that fits:\n%s", table(t, r, true))
	}
}
