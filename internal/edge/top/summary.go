package top

import (
	"slices"
	"strings"
)

const (
	// MaxNames is the most names that one list holds. Up to that many, its counts are exact.
	MaxNames = 1024
	// keptNames is how many names survive a purge for their requests, and how many for their bytes.
	// A purge thus frees at least half of the list, which pays for its sorting.
	keptNames = MaxNames / 4

	// requestBytes is what a request weighs in a Cost: about as many bytes take the same CPU time.
	requestBytes = 128 << 10
)

// Usage is the load that was charged to a name.
type Usage struct {
	Requests       uint64
	Received, Sent uint64 // bytes of bodies, by HTTP or RDMA
	RDMA           uint64 // the part of those two that RDMA carried
	Copied         uint64 // bytes of server-side copies
}

// Add adds v to u.
func (u *Usage) Add(v Usage) {
	u.Requests += v.Requests
	u.Received += v.Received
	u.Sent += v.Sent
	u.RDMA += v.RDMA
	u.Copied += v.Copied
}

func (u *Usage) subtract(v Usage) {
	u.Requests -= v.Requests
	u.Received -= v.Received
	u.Sent -= v.Sent
	u.RDMA -= v.RDMA
	u.Copied -= v.Copied
}

// Cost returns the requests and the bytes as one figure, in bytes.
func (u Usage) Cost() uint64 { return u.Bytes() + u.Requests*requestBytes }

// Bytes returns all bytes that were moved.
func (u Usage) Bytes() uint64 { return u.Received + u.Sent + u.Copied }

// Weight is an amount in the two measures by which names are ranked.
type Weight struct{ Requests, Bytes uint64 }

// Add adds v to w.
func (w *Weight) Add(v Weight) {
	w.Requests += v.Requests
	w.Bytes += v.Bytes
}

// summary is a Misra-Gries summary ("Finding repeated elements", 1982) with two measures.
//
// Each name has a score, which grows with its load. When the summary is full, every score is reduced
// by that of the name at rank keptNames + 1, in each measure, and names without a score are dropped.
// So a stream of rare names wears a heavy one down by much less than it grows. Summaries can be
// merged, and their errors then add up.
//
// Invariant: a name's usage is never more than what was charged to it, and lacks at most maxError.
// A purge raises maxError by at most 1/keptNames of the load that it discards.
//
// The zero value is empty.
type summary struct {
	entries  map[string]*entry
	maxError Weight
}

type entry struct {
	usage Usage // since the name was last admitted
	score Weight
}

func (s *summary) add(name string, u Usage) {
	e := s.entries[name]
	if e == nil {
		if s.entries == nil {
			s.entries = map[string]*entry{}
		}
		if len(s.entries) == MaxNames {
			s.purge()
		}
		e = new(entry)
		s.entries[strings.Clone(name)] = e // it may be a part of a request's whole head
	}
	e.usage.Add(u)
	e.score.Add(Weight{u.Requests, u.Bytes()})
}

func (s *summary) purge() {
	var requests, bytes [MaxNames]uint64
	i := 0
	for _, e := range s.entries {
		requests[i], bytes[i] = e.score.Requests, e.score.Bytes
		i++
	}
	slices.Sort(requests[:])
	slices.Sort(bytes[:])
	const rank = MaxNames - keptNames - 1
	cut := Weight{requests[rank], bytes[rank]}
	s.maxError.Add(cut)

	kept := make(map[string]*entry, MaxNames) // deleting would let the map grow with its tombstones
	for name, e := range s.entries {
		e.score.Requests -= min(e.score.Requests, cut.Requests)
		e.score.Bytes -= min(e.score.Bytes, cut.Bytes)
		if e.score != (Weight{}) {
			kept[name] = e
		}
	}
	s.entries = kept
}

func (s *summary) merge(other *summary) {
	s.maxError.Add(other.maxError)
	for name, e := range other.entries {
		s.add(name, e.usage)
	}
}

// Counts is the content of one list.
type Counts struct {
	Names    []Count // at most MaxNames, in no order
	MaxError Weight  // what any name may lack, also one that is not listed
}

// Count is the usage of one name.
type Count struct {
	Name string
	Usage
}

func (s *summary) counts() Counts {
	c := Counts{MaxError: s.maxError}
	for name, e := range s.entries {
		c.Names = append(c.Names, Count{name, e.usage})
	}
	return c
}
