package fabric

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/oerr"
)

// Load moves bytes between hosts for the active tests. cmd fills it with objstore's own queue pairs; without it active
// tests are refused.
type Load interface {
	// Open makes one end of a flow: memory with a pattern of seed, and queue pairs that wait for their peer.
	Open(ctx context.Context, spec LoadSpec) (LoadEnd, error)
}

// LoadSpec says what one end is.
type LoadSpec struct {
	Device       string `json:"device"`
	Port         int    `json:"port"`
	Address      string `json:"address"` // picks the GID; empty: the port's first usable one
	TrafficClass int    `json:"traffic_class"`
	ServiceLevel int    `json:"service_level"`
	PKey         uint16 `json:"pkey,omitempty"` // InfiniBand partition; 0 is the first full membership
	Bytes        int    `json:"bytes"`          // of memory
	Chunk        int    `json:"chunk"`          // bytes of one READ
	Seed         uint64 `json:"seed"`           // of the pattern that is read
	Reads        bool   `json:"reads"`          // this end pulls; the other one is read from
}

// LoadEnd is one end of a flow.
type LoadEnd interface {
	// Describe is what the other end needs to connect.
	Describe() []byte
	// Connect joins this end to the one that was described.
	Connect(ctx context.Context, peer []byte) error
	// Run pulls for this long and checks every chunk. Only the end that reads runs.
	Run(ctx context.Context, d time.Duration) (LoadResult, error)
	// Close gives everything back; it is idempotent.
	Close() error
}

// LoadResult is what one end moved.
type LoadResult struct {
	Bytes   uint64        `json:"bytes"`
	Corrupt uint64        `json:"corrupt"` // chunks whose bytes were wrong
	Time    time.Duration `json:"time_ns"`
	Err     string        `json:"error,omitempty"` // the first transfer that failed

	Carried map[string]uint64 `json:"carried,omitempty"` // of Bytes, by the transport that carried them; only of Shards
}

// MaxPhase is the longest phase of an active test.
const MaxPhase = 5 * time.Minute

// What one session may hold open: 512 hosts, both ways.
const (
	maxEnds     = 1024
	maxEndBytes = 8 << 30
)

// Shards moves shards through objstore's own transport, for layer 7. cmd fills it where a node runs.
type Shards interface {
	// Move writes shards to these nodes, all at the same time, for d, and says for each what went there and what carried it.
	Move(ctx context.Context, to []uint32, d time.Duration) []LoadResult
}

// answerer is what there is to know and to do on one host, whoever asks.
type answerer struct {
	sys    System
	load   Load   // nil: no tests with own queue pairs
	shards Shards // nil: no tests through objstore's transport
}

// session is one coordinator; what it opened ends with it. Its methods are not safe for concurrent use.
type session struct {
	about *answerer
	ends  map[int]opened
	bytes int // of their memory
	next  int
}

// opened is one end of a session.
type opened struct {
	LoadEnd
	bytes int
}

// Bodies of requests.
type (
	openBody struct {
		Spec LoadSpec `json:"spec"`
	}
	endBody struct {
		End      int    `json:"end"`
		Describe []byte `json:"describe,omitempty"`
	}
	runBody struct {
		Ends []int         `json:"ends"`
		Time time.Duration `json:"time_ns"`
	}
	moveBody struct {
		To   []uint32      `json:"to"`
		Time time.Duration `json:"time_ns"`
	}
	hostBody struct {
		LLDP time.Duration `json:"lldp_ns"` // to listen for at most; 0: not at all
		PID  int           `json:"pid"`
	}
)

// Operations of the protocol.
const (
	opHost    = "host"
	opSamples = "samples"
	opOpen    = "open"
	opConnect = "connect"
	opRun     = "run"
	opClose   = "close"
	opMove    = "move"
)

func (s *session) answer(ctx context.Context, q request) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, agentRequest)
	defer cancel()
	switch q.Op {
	case opHost:
		var b hostBody
		if err := decode(q.Body, &b); err != nil {
			return nil, err
		}
		sys := s.about.sys
		if b.LLDP <= 0 {
			sys.LLDP = nil
		}
		sys.LLDPWait = b.LLDP
		return json.Marshal(sys.ReadHost(ctx, b.PID))
	case opSamples:
		return json.Marshal(s.about.sys.Samples(ctx))
	case opOpen:
		var b openBody
		if err := decode(q.Body, &b); err != nil {
			return nil, err
		}
		return s.open(ctx, b.Spec)
	case opRun:
		var b runBody
		if err := decode(q.Body, &b); err != nil {
			return nil, err
		}
		return s.run(ctx, b)
	case opMove:
		var b moveBody
		if err := decode(q.Body, &b); err != nil {
			return nil, err
		}
		return s.move(ctx, b)
	case opConnect, opClose:
		var b endBody
		if err := decode(q.Body, &b); err != nil {
			return nil, err
		}
		return s.use(ctx, q.Op, b)
	}
	return nil, fmt.Errorf("this version does not support the request %q: use the same version on all hosts", printable(q.Op, maxName))
}

func decode(body json.RawMessage, v any) error {
	if len(body) == 0 {
		return nil
	}
	return json.Unmarshal(body, v)
}

func (s *session) open(ctx context.Context, spec LoadSpec) (json.RawMessage, error) {
	if s.about.load == nil {
		return nil, oerr.Errorf("fabric.Open", oerr.NotImplemented, "this host has no queue pairs for tests: active tests need libibverbs")
	}
	if len(s.ends) >= maxEnds || spec.Bytes > maxEndBytes-s.bytes {
		return nil, oerr.Errorf("fabric.Open", oerr.Busy, "%d ends with %d bytes are open, and one of %d is asked for, expected at most %d with %d bytes",
			len(s.ends), s.bytes, spec.Bytes, maxEnds, maxEndBytes)
	}
	end, err := s.about.load.Open(ctx, spec)
	if err != nil {
		return nil, err
	}
	if s.ends == nil {
		s.ends = map[int]opened{}
	}
	s.next++
	s.ends[s.next] = opened{end, spec.Bytes}
	s.bytes += spec.Bytes
	return json.Marshal(endBody{End: s.next, Describe: end.Describe()})
}

func (s *session) use(ctx context.Context, op string, b endBody) (json.RawMessage, error) {
	end, there := s.ends[b.End]
	if !there {
		return nil, fmt.Errorf("read end %d, which is not open", b.End)
	}
	if op == opConnect {
		return nil, end.Connect(ctx, b.Describe)
	}
	delete(s.ends, b.End)
	s.bytes -= end.bytes
	return nil, end.Close()
}

// run lets several ends pull at the same time and answers with what each moved, in order.
func (s *session) run(ctx context.Context, b runBody) (json.RawMessage, error) {
	if b.Time <= 0 || b.Time > MaxPhase || len(b.Ends) > maxEnds {
		return nil, fmt.Errorf("read a run of %d ends for %s, expected at most %d and %s", len(b.Ends), b.Time, maxEnds, MaxPhase)
	}
	ends := make([]LoadEnd, len(b.Ends))
	for i, id := range b.Ends {
		end, there := s.ends[id]
		if !there || slices.Contains(b.Ends[:i], id) {
			return nil, fmt.Errorf("read end %d, which is not open or is named twice", id)
		}
		ends[i] = end
	}
	out := make([]LoadResult, len(ends))
	var all sync.WaitGroup
	for i, end := range ends {
		all.Go(func() {
			r, err := end.Run(ctx, b.Time)
			if err != nil && r.Err == "" {
				r.Err = oerr.Message(err)
			}
			out[i] = r
		})
	}
	all.Wait()
	return json.Marshal(out)
}

// move lets objstore's transport carry shards to other nodes, all at the same time, and answers in order.
func (s *session) move(ctx context.Context, b moveBody) (json.RawMessage, error) {
	if s.about.shards == nil {
		return nil, oerr.Errorf("fabric.Move", oerr.NotImplemented, "an agent has no shard transport; only a running node does")
	}
	if b.Time <= 0 || b.Time > MaxPhase || len(b.To) == 0 || len(b.To) > MaxHosts {
		return nil, fmt.Errorf("read a move to %d nodes for %s, expected 1 to %d and at most %s", len(b.To), b.Time, MaxHosts, MaxPhase)
	}
	return json.Marshal(s.about.shards.Move(ctx, b.To, b.Time))
}

// close ends what the coordinator left open. An error has nobody to go to: the connection is gone.
func (s *session) close() {
	for id, end := range s.ends {
		_ = end.Close()
		delete(s.ends, id)
	}
	s.bytes = 0
}
