package rdma

import (
	"strings"

	"objstore/admin"
	"objstore/console/internal/ui"
)

// verdict says whether RDMA carries the data of one hop.
type verdict struct {
	ID, Hop string
	judgement
	Emulated bool
	Other    string  // the transport that carries the rest
	Shares   []share // none if the traffic is unknown
}

// judgement is a verdict's headline, with the first reason.
type judgement struct {
	Tone     tone
	Headline string
	explanation
	Detail string // in a node's own words
}

// share divides the bytes of one period between RDMA and the other transport.
type share struct {
	Period      string
	Fraction    float64 // by RDMA
	Percent     string  // "" if nothing moved
	RDMA, Other string
}

// split sums the bytes by RDMA and by the other transport.
type split struct {
	known       bool
	rdma, other admin.Flow
}

func (s *split) add(rdma, other admin.Flow) {
	s.rdma.TotalBytes += rdma.TotalBytes
	s.rdma.BytesPerSecond += rdma.BytesPerSecond
	s.other.TotalBytes += other.TotalBytes
	s.other.BytesPerSecond += other.BytesPerSecond
}

func (s *split) bytesPerSecond() float64 { return s.rdma.BytesPerSecond + s.other.BytesPerSecond }

// latest returns the rates if data is moving, and otherwise the totals.
func (s *split) latest() (rdma, other float64) {
	if s.bytesPerSecond() > 0 {
		return s.rdma.BytesPerSecond, s.other.BytesPerSecond
	}
	return float64(s.rdma.TotalBytes), float64(s.other.TotalBytes)
}

func (s *split) shares() []share {
	if !s.known {
		return nil
	}
	return []share{
		newShare("Last 10 seconds", s.rdma.BytesPerSecond, s.other.BytesPerSecond, ui.Rate),
		newShare("Since start", float64(s.rdma.TotalBytes), float64(s.other.TotalBytes), ui.Bytes),
	}
}

func newShare(period string, rdma, other float64, format func(float64) string) share {
	s := share{Period: period, RDMA: format(rdma), Other: format(other)}
	if rdma+other > 0 {
		s.Fraction, s.Percent = rdma/(rdma+other), percent(rdma, other)
	}
	return s
}

func judge(t tone, headline string, meaning, fix prose) judgement {
	return judgement{Tone: t, Headline: headline, explanation: explanation{meaning, fix}}
}

// withUnknown notes the nodes whose state is unknown. A hop is not called good without them.
func (j judgement) withUnknown(missing []*node) judgement {
	if len(missing) == 0 {
		return j
	}
	if rest, ok := strings.CutPrefix(string(j.Meaning), "All "); ok {
		j.Meaning = prose("All known " + rest)
	}
	j.Meaning += prosef(" The state of %s is unknown.", nodeNames(missing))
	if j.Tone == good {
		j.Tone = unknown
	}
	return j
}

// withUncounted notes the nodes that respond but report no traffic. They may be falling back unnoticed.
func (j judgement) withUncounted(nodes []*node) judgement {
	missing := filter(nodes, func(n *node) bool { return !n.silent() && n.traffic == nil })
	if len(missing) == 0 || (j.Tone != good && j.Tone != normal) {
		return j
	}
	j.Tone = unknown
	j.Meaning += prosef(" The traffic of %s is unknown.", nodeNames(missing))
	return j
}
