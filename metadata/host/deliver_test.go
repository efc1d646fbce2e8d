package host

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// idleHosts returns hosts whose loops do not run, so that their queues can be inspected. Host i has replica i+1 of group 7.
func idleHosts(n int) []*Host {
	hosts := make([]*Host, n)
	for i := range hosts {
		h := &Host{wake: make(chan struct{}, 1), stores: &stores{fs: newGuardFS(nil)}}
		h.cfg.setDefaults()
		h.replicas.Store(&map[ident.Group]*replica{7: {id: uint64(i + 1)}})
		hosts[i] = h
	}
	return hosts
}

func heartbeats(g ident.Group, to ...uint64) []byte {
	b := appendBatchHeader(nil, 9, 1234)
	for _, id := range to {
		b = appendMessage(b, g, &pb.Message{Type: pb.MsgHeartbeat.Enum(), To: &id, From: new(uint64(99)), Term: new(uint64(1)), Context: []byte("ctx")}, 0)
	}
	return b
}

func TestMessagesReachOnlyTheHostOfTheirReplica(t *testing.T) {
	hosts := idleHosts(3)
	data := appendHashReport(heartbeats(7, 1, 50, 1), 7, hashReport{from: 99, to: 2})
	data = append(data, heartbeats(8, 3)[batchHeader:]...)
	if err := Deliver(hosts, data); err != nil {
		t.Fatal(err)
	}
	clear(data)
	for i, want := range []int{2, 1, 0} {
		got := hosts[i].in.mu.batches
		if len(got) != 1 || len(got[0].records) != want || got[0].from != 9 || got[0].nowMS != 1234 {
			t.Fatalf("host %d got %+v, want the sender's clock and %d records", i, got, want)
		}
		if woken := len(hosts[i].wake) > 0; woken != (want > 0) {
			t.Errorf("host %d with %d records: woken is %t", i, want, woken)
		}
	}
	if got := hosts[0].in.mu.batches[0].records[0].msg.Context; string(got) != "ctx" {
		t.Errorf("context is %q after the caller reused its buffer", got)
	}
}

func TestAFullQueueLosesOnlyItsOwnMessages(t *testing.T) {
	hosts := idleHosts(2)
	hosts[0].cfg.Limits.QueueBytes = recordOverhead // two batches fit as encoded, but not decoded
	if err := Deliver(hosts, heartbeats(7, 1, 2)); err != nil {
		t.Fatal(err)
	}
	if err := Deliver(hosts, heartbeats(7, 1, 2)); !oerr.Is(err, oerr.Busy) {
		t.Errorf("got %v, want Busy", err)
	}
	if full, other := len(hosts[0].in.mu.batches), len(hosts[1].in.mu.batches); full != 1 || other != 2 {
		t.Errorf("the hosts queued %d and %d batches, want 1 and 2", full, other)
	}
}

func TestAQueueIsChargedForTheWholeBatchThatItKeepsInMemory(t *testing.T) {
	hosts := idleHosts(3)
	data := heartbeats(7, 1, 2, 2, 2)
	if err := Deliver(hosts, data); err != nil {
		t.Fatal(err)
	}
	for i, want := range []int{len(data) + recordOverhead, len(data) + 3*recordOverhead, batchHeader} {
		if got := hosts[i].in.mu.batches[0].memory(); got != want {
			t.Errorf("host %d is charged %d bytes, want %d", i, got, want)
		}
	}
}

func TestAMalformedBatchIsDropped(t *testing.T) {
	h := idleHosts(1)[0]
	data := heartbeats(7, 1, 1)
	if err := Deliver([]*Host{h}, data[:len(data)-1]); !oerr.Is(err, oerr.Corrupt) {
		t.Errorf("got %v, want Corrupt", err)
	}
	if queued := len(h.in.mu.batches); queued != 0 {
		t.Errorf("%d batches were queued", queued)
	}
}
