package wire

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// DialRelay lets the external tests ask a relay for any node.
func (ps *Paths) DialRelay(ctx context.Context, via, target ident.Node, timeout time.Duration) (*net.TCPConn, error) {
	return ps.dialRelay(ctx, via, target, timeout)
}

func TestRelayBytesAreAsDocumented(t *testing.T) {
	for _, c := range []struct{ got, want []byte }{
		{[]byte(ALPNRelay), []byte("objstore-relay/1")},
		{appendRelayRequest(nil, 0x0102), []byte{1, 0, 0, 0, 2, 1, 0, 0}},
		{appendRelayReply(nil, nil), []byte{0, 0}},
		{encodeReport([]ident.Node{3, 0x0102}, 0x0405, 21), []byte{1, 2, 0, 3, 0, 0, 0, 2, 1, 0, 0, 5, 4, 0, 0, 0, 0, 0, 0, 0, 0}},
		{encodeReport([]ident.Node{3}, 7, 1), []byte{1, 1, 0, 3, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0}},
	} {
		if !bytes.Equal(c.got, c.want) {
			t.Errorf("got % x, expected % x", c.got, c.want)
		}
	}
}

func TestOnlyAPromptAnswerWithAClockGivesAReading(t *testing.T) {
	var readings []int64
	ps := &Paths{cfg: PathsConfig{OnClock: func(_ ident.Node, nowMS int64) { readings = append(readings, nowMS) }}}
	ps.recordClock(2, 5000, maxClockTrip)
	ps.recordClock(2, 5000, maxClockTrip+1)
	ps.recordClock(2, 0, 0)
	if !slices.Equal(readings, []int64{6000}) {
		t.Errorf("the readings are %v", readings)
	}
}

func TestOneCallerCannotTakeAllOfARelay(t *testing.T) {
	var r relayCount
	fill := func(caller ident.Node) (n int) {
		for n <= maxRelayed && r.add(caller) == nil {
			n++
		}
		return n
	}
	if got, want := []int{fill(1), fill(2), fill(3)}, []int{maxRelayedPerCaller, maxRelayedPerCaller, 0}; !slices.Equal(got, want) {
		t.Errorf("three callers got %v connections, expected %v", got, want)
	}
	if err := readRelayReply(bytes.NewReader(appendRelayReply(nil, r.add(3)))); !oerr.Is(err, oerr.Busy) {
		t.Errorf("the caller got %v, expected Busy", err)
	}
	r.remove(1)
	if n := fill(3); n != 1 {
		t.Errorf("%d connections after one has ended, expected 1", n)
	}
}

func FuzzRelayMessages(f *testing.F) {
	f.Add(appendRelayRequest(nil, 7))
	f.Add(appendRelayReply(nil, nil))
	f.Add(appendRelayReply(nil, oerr.Errorf("wire.relay", oerr.Busy, "full")))
	f.Add(encodeReport([]ident.Node{9, 2}, 7, 20))
	f.Add([]byte{reportVersion, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if node, err := readRelayRequest(bytes.NewReader(b)); err == nil && !bytes.HasPrefix(b, appendRelayRequest(nil, node)) {
			t.Errorf("% x was read as a request for node %d", b, node)
		}
		if err := readRelayReply(bytes.NewReader(b)); (err == nil) != bytes.HasPrefix(b, []byte{0, 0}) {
			t.Errorf("% x was read as the reply %v", b, err)
		}
		nodes, nowMS := parseReport(b)
		if again, clock := parseReport(encodeReport(nodes, nowMS, len(b))); !slices.IsSorted(nodes) || !slices.Equal(nodes, again) || clock != nowMS {
			t.Errorf("% x was read as the report %v, and then as %v", b, nodes, again)
		}
	})
}
