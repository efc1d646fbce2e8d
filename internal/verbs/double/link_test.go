package double

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"objstore/internal/verbs"
)

// limitedDevices send 1 MB in a millisecond. A round trip between two of them takes 2 ms.
const limitedDevices = "a@10.9.0.1/limit=8000/delay=500,b@10.9.0.2/limit=8000/delay=500," +
	"c@10.9.0.3/limit=8000/delay=500,slow@10.9.0.4/limit=800"

const envLimited = "RDMA_DOUBLE_TEST_LIMITED"

// onLimitedFabric runs the test again on a new fabric of limitedDevices, and returns true there.
func onLimitedFabric(t *testing.T) bool {
	Need(t)
	if os.Getenv(envLimited) != "" {
		return true
	}
	cmd := withDevice(t.Context(), t.TempDir(), limitedDevices, must(os.Executable())(t), "-test.run=^"+t.Name()+"$")
	cmd.Env = append(cmd.Env, envLimited+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// post posts count equal requests on a new initiator with the given READ depth.
func (s *side) post(t *testing.T, op verbs.Opcode, peer *side, count, size int, depth uint8) *verbs.DCI {
	dci, attr := s.initiator(t), s.attr()
	attr.MaxRdAtomic = depth
	wr := verbs.DCWR{Op: op, Local: must(s.mr.SGE(0, size))(t), Remote: must(peer.mr.Remote(0, size))(t),
		AH: s.handle(t, peer), Target: peer.target(t, remoteAll).Num(), Key: testKey}
	check(t, dci.Reset(), dci.Start(attr), dci.Post(slices.Repeat([]verbs.DCWR{wr}, count)...))
	return dci
}

func stopClock(t *testing.T, pids ...int) *Clock {
	clock := must(StopClock(Need(t), append(pids, os.Getpid())...))(t)
	t.Cleanup(func() { check(t, clock.Resume()) })
	return clock
}

// expectMB checks each port's megabytes, sent and received, by the last byte of its address.
func expectMB(t *testing.T, want map[byte][2]float64) {
	t.Helper()
	for addr, got := range must(PortTraffic(Need(t)))(t) {
		mb := want[addr.As4()[3]]
		for i, n := range []int64{got.Sent, got.Received} {
			if math.Abs(float64(n)/1e6-mb[i]) > mb[i]/100 {
				t.Errorf("%s: %+v, expected %v MB", addr, got, mb)
			}
		}
	}
}

func TestProcessesShareAPortsRateEqually(t *testing.T) {
	if !onLimitedFabric(t) {
		return
	}
	a := open(t, "a", remoteAll)
	b := open(t, "b", remoteAll)
	c := open(t, "c", remoteAll)
	if os.Getenv(envChild) != "" {
		in := json.NewDecoder(os.Stdin)
		check(t, in.Decode(new(bool)))
		b.post(t, verbs.OpWrite, c, 16, 1<<20, 1)
		fmt.Println(true)
		check(t, in.Decode(new(bool)))
		return
	}
	peer := startChild(t)
	clock := stopClock(t, peer.Process.Pid)
	check(t, peer.Encode(true), peer.Decode(new(bool)))
	a.post(t, verbs.OpWrite, c, 16, 4<<20, 1)
	c.post(t, verbs.OpWrite, a, 16, 4<<20, 1) // the other direction has its own rate
	check(t, clock.Step(0), clock.Step(10*time.Millisecond))
	expectMB(t, map[byte][2]float64{1: {5, 10}, 2: {5, 0}, 3: {10, 10}})
}

func TestASlowReceiverLeavesTheSendersRateToOthers(t *testing.T) {
	if !onLimitedFabric(t) {
		return
	}
	a := open(t, "a", remoteAll)
	b := open(t, "b", remoteAll)
	slow := open(t, "slow", remoteAll)
	clock := stopClock(t)
	check(t, clock.Step(10*time.Millisecond)) // idle time earns no credit
	stuck := a.post(t, verbs.OpWrite, slow, 1, 4<<20, 1)
	a.post(t, verbs.OpWrite, b, 16, 4<<20, 1)
	check(t, clock.Step(0), clock.Step(10*time.Millisecond))
	expectMB(t, map[byte][2]float64{1: {10, 0}, 2: {0, 9}, 4: {0, 1}})

	check(t, stuck.Fail(), clock.Step(0), clock.Step(10*time.Millisecond))
	expectMB(t, map[byte][2]float64{1: {20, 0}, 2: {0, 19}, 4: {0, 1}})
}

func TestAReadLoadsTheRespondersEgress(t *testing.T) {
	if !onLimitedFabric(t) {
		return
	}
	a := open(t, "a", remoteAll)
	b := open(t, "b", remoteAll)
	c := open(t, "c", remoteAll)
	clock := stopClock(t)
	fill(a.mem.Bytes(), 1)
	b.post(t, verbs.OpRead, a, 16, 4<<20, 16)
	a.post(t, verbs.OpWrite, c, 16, 4<<20, 1)
	check(t, clock.Step(0), clock.Step(11*time.Millisecond)) // the READ arrives after 1 ms
	expectMB(t, map[byte][2]float64{1: {11, 0}, 2: {0, 5}, 3: {0, 6}})
	if !bytes.Equal(a.mem.Bytes(), b.mem.Bytes()) {
		t.Error("the first READ has not brought the responder's bytes")
	}
}

func TestOnlyTheReadDepthLimitsTheRequestsOfARoundTrip(t *testing.T) {
	if !onLimitedFabric(t) {
		return
	}
	a, b := open(t, "a", remoteAll), open(t, "b", remoteAll)
	clock := stopClock(t)
	for _, c := range []struct {
		op    verbs.Opcode
		depth uint8
		want  []int // completions in each 1.5 ms
	}{
		{verbs.OpWrite, 1, []int{0, 8, 0}},
		{verbs.OpRead, 16, []int{0, 8, 0}},
		{verbs.OpRead, 4, []int{0, 4, 4}},
	} {
		a.post(t, c.op, b, 8, 100, c.depth)
		check(t, clock.Step(0))
		var got []int
		for range c.want {
			check(t, clock.Step(1500*time.Microsecond))
			got = append(got, must(a.cq.Poll(make([]verbs.Completion, 8)))(t))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestAPortIsNeverFasterThanItsLimitOnTheMachinesClock(t *testing.T) {
	if !onLimitedFabric(t) {
		return
	}
	a, slow := open(t, "a", remoteAll), open(t, "slow", remoteAll)
	began := time.Now()
	a.post(t, verbs.OpWrite, slow, 10, 1e6, 1)
	check(t, a.wait(t, 10)[9].Err())
	if took := time.Since(began); took < 100*time.Millisecond {
		t.Errorf("10 MB took %s at 100 MB/s", took)
	}
	expectMB(t, map[byte][2]float64{1: {10, 0}, 4: {0, 10}})
}
