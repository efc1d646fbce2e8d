package traffic

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"objstore/internal/edge/meter"
	"objstore/internal/ident"
)

const (
	formatVersion  = 1
	maxPeers       = 1 << 16 // includes removed nodes
	maxEvents      = 256
	maxReasonBytes = 64
)

var errMalformed = errors.New("the node's traffic report is malformed")

func (r *report) encode() []byte {
	var b []byte
	put := func(values ...uint64) {
		for _, v := range values {
			b = binary.AppendUvarint(b, v)
		}
	}
	put(formatVersion, uint64(r.age.Milliseconds()), r.rdma.total, r.rdma.perSecond, r.http.total, r.http.perSecond)
	put(uint64(len(r.samples)))
	for _, s := range r.samples {
		put(s.counts[:]...)
		for _, histogram := range [][]bucket{s.reads, s.writes} {
			put(uint64(len(histogram)))
			for _, k := range histogram {
				put(uint64(k.index), k.count)
			}
		}
	}
	put(uint64(len(r.peers)))
	for _, p := range r.peers {
		put(uint64(p.node), p.rdma.total, p.rdma.perSecond, p.tcp.total, p.tcp.perSecond)
	}
	put(uint64(len(r.events)))
	for _, e := range r.events {
		put(uint64(e.Kind), e.total, e.recent, uint64(len(e.Reason)))
		b = append(b, e.Reason...)
	}
	return b
}

// decode parses a report. It ignores trailing bytes, so that a later version can add fields.
func decode(b []byte) (*report, error) {
	d := decoder{rest: b}
	if d.number() != formatVersion {
		return nil, errMalformed
	}
	r := &report{age: time.Duration(d.upTo(uint64(step.Milliseconds())-1)) * time.Millisecond, rdma: d.flow(), http: d.flow()}
	r.samples = list(&d, maxSamples, d.sample)
	r.peers = list(&d, maxPeers, func() peerFlows { return peerFlows{ident.Node(d.upTo(math.MaxUint32)), d.flow(), d.flow()} })
	r.events = list(&d, maxEvents, d.event)
	if d.failed {
		return nil, errMalformed
	}
	return r, nil
}

// decoder reads varints. After a failure it returns zeros.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) fail() { d.rest, d.failed = nil, true }

func (d *decoder) upTo(limit uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || v > limit {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) number() uint64 { return d.upTo(math.MaxUint64) }

// length reads the length of a list or a text. Every element takes at least one byte.
func (d *decoder) length(limit uint64) int {
	n := int(d.upTo(limit))
	if n > len(d.rest) {
		d.fail()
		return 0
	}
	return n
}

func list[T any](d *decoder, limit uint64, element func() T) []T {
	n := d.length(limit)
	if n == 0 {
		return nil
	}
	elements := make([]T, n)
	for i := range elements {
		elements[i] = element()
	}
	return elements
}

func (d *decoder) flow() flow { return flow{d.number(), d.number()} }

func (d *decoder) sample() (s sample) {
	for i := range s.counts {
		s.counts[i] = d.number()
	}
	s.reads = list(d, meter.Buckets, d.bucket)
	s.writes = list(d, meter.Buckets, d.bucket)
	return s
}

func (d *decoder) bucket() bucket { return bucket{uint8(d.upTo(meter.Buckets - 1)), d.number()} }

func (d *decoder) event() (e eventCount) {
	e.Kind = meter.EventKind(d.upTo(math.MaxUint8))
	e.total = d.number()
	e.recent = d.number()
	e.Reason = d.text(maxReasonBytes)
	return e
}

func (d *decoder) text(limit uint64) string {
	n := d.length(limit)
	text := string(d.rest[:n])
	d.rest = d.rest[n:]
	return text
}
