package traffic

import (
	"encoding/binary"
	"math"
	"time"

	"objstore/internal/edge/top"
)

const (
	topVersion   = 1
	maxTextBytes = 1024 // the longest object key

	// maxMicroseconds is over a year, but three such durations add up without an overflow.
	maxMicroseconds = 1 << 45
	maxUnixMillis   = 1 << 47 // JSON has no year after 9999
)

type encoder struct{ b []byte }

func (e *encoder) numbers(values ...uint64) {
	for _, v := range values {
		e.b = binary.AppendUvarint(e.b, v)
	}
}

func (e *encoder) texts(values ...string) {
	for _, v := range values {
		v = v[:min(len(v), maxTextBytes)]
		e.numbers(uint64(len(v)))
		e.b = append(e.b, v...)
	}
}

func (e *encoder) durations(values ...time.Duration) {
	for _, v := range values {
		e.numbers(uint64(min(max(v.Microseconds(), 0), maxMicroseconds)))
	}
}

func encodeTop(r *top.Report) []byte {
	var e encoder
	e.numbers(topVersion)
	e.durations(r.Period)
	for _, list := range r.Lists {
		e.numbers(list.MaxError.Requests, list.MaxError.Bytes, uint64(len(list.Names)))
		for _, c := range list.Names {
			e.texts(c.Name)
			e.numbers(c.Requests, c.Received, c.Sent, c.RDMA, c.Copied)
		}
	}
	e.numbers(uint64(len(r.Slowest)))
	for i := range r.Slowest {
		s := &r.Slowest[i]
		e.texts(s.ID, s.Op, s.User, s.Address, s.Bucket, string(s.BucketID[:]), s.Key)
		e.numbers(uint64(min(max(s.Started.UnixMilli(), 0), maxUnixMillis)), uint64(s.Status), s.Bytes)
		e.durations(s.Took, s.Slot, s.Client)
	}
	return e.b
}

// decodeTop parses a report. It ignores trailing bytes, so that a later version can add fields.
func decodeTop(b []byte) (*top.Report, error) {
	d := decoder{rest: b}
	if d.number() != topVersion {
		return nil, errMalformed
	}
	r := &top.Report{Period: d.duration()}
	for i := range r.Lists {
		r.Lists[i].MaxError = top.Weight{Requests: d.number(), Bytes: d.number()}
		r.Lists[i].Names = list(&d, top.MaxNames, d.count)
	}
	r.Slowest = list(&d, top.MaxSlow, d.slow)
	if d.failed {
		return nil, errMalformed
	}
	return r, nil
}

func (d *decoder) duration() time.Duration {
	return time.Duration(d.upTo(maxMicroseconds)) * time.Microsecond
}

func (d *decoder) count() top.Count {
	return top.Count{Name: d.text(maxTextBytes),
		Usage: top.Usage{Requests: d.number(), Received: d.number(), Sent: d.number(), RDMA: d.number(), Copied: d.number()}}
}

func (d *decoder) slow() (s top.Slow) {
	var bucketID string
	for _, text := range []*string{&s.ID, &s.Op, &s.User, &s.Address, &s.Bucket, &bucketID, &s.Key} {
		*text = d.text(maxTextBytes)
	}
	if len(bucketID) != len(s.BucketID) {
		d.fail()
	}
	copy(s.BucketID[:], bucketID)
	s.Started = time.UnixMilli(int64(d.upTo(maxUnixMillis)))
	s.Status = int(d.upTo(math.MaxUint16))
	s.Timing = top.Timing{Bytes: d.number(), Took: d.duration(), Slot: d.duration(), Client: d.duration()}
	return s
}
