package traffic

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"objstore/internal/edge/meter"
)

func TestReportBytesAreAsDocumented(t *testing.T) {
	r := &report{age: 300 * time.Millisecond, rdma: flow{1, 2}, http: flow{3, 4},
		samples: []sample{{reads: []bucket{{99, 8}}, counts: meter.Counts{meter.Requests: 11, meter.ServerErrors: 12, meter.HTTPReceived: 13,
			meter.HTTPSent: 14, meter.RDMAReceived: 15, meter.RDMASent: 16, meter.MovedBytes: 17}}},
		peers:  []peerFlows{{9, flow{21, 22}, flow{23, 24}}},
		events: []eventCount{{meter.Event{Kind: meter.Decline, Reason: "off"}, 6, 5}}}
	want := []byte{1, 0xac, 0x02, 1, 2, 3, 4,
		1, 11, 12, 13, 14, 15, 16, 17, 1, 99, 8, 0,
		1, 9, 21, 22, 23, 24,
		1, 1, 6, 5, 3, 'o', 'f', 'f'}
	if got := r.encode(); !bytes.Equal(got, want) {
		t.Errorf("encoded as %v, want %v", got, want)
	}
	if got, err := decode(append(want, "later fields"...)); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	for n := range want {
		if _, err := decode(want[:n]); err == nil {
			t.Errorf("accepted the first %d bytes", n)
		}
	}
}

func TestReportsOutsideTheLimitsAreRefused(t *testing.T) {
	for name, b := range map[string][]byte{
		"version": append([]byte{formatVersion + 1}, new(report).encode()[1:]...),
		"age":     (&report{age: step}).encode(),
		"samples": (&report{samples: make([]sample, maxSamples+1)}).encode(),
		"bucket":  (&report{samples: []sample{{writes: []bucket{{meter.Buckets, 1}}}}}).encode(),
		"peers":   (&report{peers: make([]peerFlows, maxPeers+1)}).encode(),
		"events":  (&report{events: make([]eventCount, maxEvents+1)}).encode(),
		"reason":  (&report{events: []eventCount{{Event: meter.Event{Reason: strings.Repeat("x", maxReasonBytes+1)}}}}).encode(),
	} {
		if _, err := decode(b); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for seed := range 4 {
		f.Add(randomReport(rand.New(rand.NewPCG(uint64(seed), 0)), seed, seed).encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decode(b)
		if err != nil {
			return
		}
		if again, err := decode(r.encode()); err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%+v became %+v, %v", r, again, err)
		}
		now := time.Now()
		if got := merge(now, []answer{{report: r, made: now}}); len(got.Samples) != len(r.samples) {
			t.Fatalf("merged %d samples into %d", len(r.samples), len(got.Samples))
		}
	})
}
