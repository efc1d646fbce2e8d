package direct

import (
	"bytes"
	"encoding/hex"
	"net/netip"
	"strings"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/dc"
)

func sampleOrder() *order {
	id := func(b byte) (x ident.ID) {
		for i := range x {
			x[i] = b
		}
		return x
	}
	return &order{transfer: id(1), remaining: 1500 * time.Millisecond, start: id(2), clock: 0x123456 * time.Microsecond, requester: netip.MustParseAddr("10.77.0.10"),
		accessKey: "AKIA",
		peer:      dc.Peer{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.77.0.10")), Target: 0xabcdef, LID: 0x1122, Global: true},
		window:    dc.Window{Addr: 0x7f0011223344, Size: 0x200000, Key: 0x55667788},
		placements: []shard.Placement{{Read: shard.ReadRequest{Ref: shard.Ref{Drive: 3, Incarnation: 4, Epoch: 5, Blob: id(6), Index: 1}, Offset: 65536, Length: 131072,
			Digest: 0x0102030405060708}, Pieces: []shard.Piece{{At: 7, Len: 100, Window: 4096}, {At: 65536, Len: 65536, Window: 0x100000}}}}}
}

func TestOrderAndAnswerBytesAreAsDocumented(t *testing.T) {
	want := strings.Join([]string{
		"01020401", "dc050000", strings.Repeat("01", 16), strings.Repeat("02", 16), "5634120000000000",
		"00000000000000000000ffff0a4d000a", "00000000000000000000ffff0a4d000a", "44332211007f0000", "00002000", "88776655", "efcdab00", "2211", "0000",
		"03000000", "04000000", "0500000000000000", strings.Repeat("06", 16), "01", "000000", "00000200", "0000010000000000", "0807060504030201",
		"07000000", "64000000", "00100000", "00000100", "00000100", "00001000", "414b4941"}, "")
	if got := hex.EncodeToString(appendOrder(nil, sampleOrder())); got != want {
		t.Errorf("order:\n%s, expected\n%s", got, want)
	}
	a := answer{ending: dc.Reset, reason: ReasonStopped, start: ident.ID{0: 9}, clock: 0x1234 * time.Microsecond, detail: "why"}
	if got, want := hex.EncodeToString(appendAnswer(nil, &a)), "01030d00"+"09"+strings.Repeat("00", 15)+"3412000000000000"+"776879"; got != want {
		t.Errorf("answer: %s, expected %s", got, want)
	}
}

func FuzzOrdersStayInTheirWindow(f *testing.F) {
	f.Add(appendOrder(nil, sampleOrder()))
	f.Add(appendOrder(nil, sampleBatch(maxBatch)))
	f.Add(appendOrder(nil, sampleInPartition()))
	small := sampleOrder()
	small.accessKey, small.window.Size, small.placements[0].Pieces = "", 4196, small.placements[0].Pieces[:1]
	f.Add(appendOrder(nil, small))
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := parseOrder(b)
		if err != nil {
			return
		}
		if !bytes.Equal(appendOrder(nil, o), b) {
			t.Fatalf("%x is written back as %x", b, appendOrder(nil, o))
		}
		for _, run := range o.placements {
			for _, p := range run.Pieces {
				end := o.window.Addr + uint64(p.Window) + uint64(p.Len)
				if end < o.window.Addr || end > o.window.Addr+o.window.Size || uint64(p.At)+uint64(p.Len) > run.Read.Length || run.Read.Length > shard.MaxPlacement {
					t.Fatalf("a piece outside: %+v", o)
				}
			}
		}
		if o.remaining <= 0 || o.remaining > Budget {
			t.Fatalf("%v remain", o.remaining)
		}
	})
}

func FuzzAnswersAreReadBack(f *testing.F) {
	f.Add(appendAnswer(nil, &answer{ending: dc.Completed, clock: time.Second}))
	f.Add(appendAnswer(nil, &answer{ending: dc.NonePosted, reason: ReasonShard, detail: "no such shard"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := parseAnswer(b); err == nil && !bytes.Equal(appendAnswer(nil, &a), b) {
			t.Fatalf("%x is written back as %x", b, appendAnswer(nil, &a))
		}
	})
}

func TestEveryReasonHasAName(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range Reasons() {
		if r.String() == "" || seen[r.String()] {
			t.Errorf("reason %d: %q", r, r)
		}
		seen[r.String()] = true
	}
	if Reason(200).String() != "other" {
		t.Error("a reason of a later version has no name")
	}
}
