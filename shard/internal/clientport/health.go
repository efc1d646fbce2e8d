package clientport

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

const (
	maxFailures    = 4096 // failed paths that are remembered, and as many silent targets
	suspectClients = 3    // that must fail on a port, with no answer in between, to make it suspect
)

// Client is the address of a client's port.
type Client struct {
	GID verbs.GID
	LID uint16
}

// Client returns the address without its options.
func (d Dest) Client() Client { return Client{d.GID, d.LID} }

func (c Client) String() string {
	if c.LID != 0 {
		return fmt.Sprintf("LID %d", c.LID)
	}
	return c.GID.Addr().String()
}

// Path is the way from one port of this node to one client.
type Path struct {
	Port   string // device:port
	Client Client
}

// PathEvent reports that a path has been shown to be broken, or that such a path works again.
type PathEvent struct {
	Path
	Broken bool
}

// Health remembers which paths get no answer.
//
// A port can be active and pass its self-test, yet carry nothing, as when its switch has lost its
// uplinks. The only sign is that requests get no answer, and a dead client or a wrong DC key gives
// the same sign. So Health records failures for each pair of port and client, and only ranks ports
// against each other: it never takes a client's last port away. When several clients in a row fail
// on a port, the port is suspect, and other clients avoid it before they fail too. A rack of clients
// that loses power does the same, so operators hear only of paths with evidence against them.
//
// Only an answer on the path clears its failure, and any answer on a port clears the suspicion.
// Avoided paths get no traffic, so the transports test them when ClaimRetry allows it.
type Health struct {
	firstPause time.Duration
	onEvent    func(PathEvent)

	mu struct {
		sync.Mutex
		ports  map[string]*portHealth
		paths  int // failures in all ports
		silent map[target]*silence
	}
}

type portHealth struct {
	failures  map[Client]*failure
	reached   reachedClients
	streak    []Client // up to suspectClients that have failed since the port's last answer
	retry     schedule // while the port is suspect
	answered  time.Time
	noAnswers int64
}

func (p *portHealth) suspect() bool { return len(p.streak) == suspectClients }

// failure is a path whose last attempt got no answer.
type failure struct {
	first, last time.Time
	retry       schedule
	evidence    evidence
	probeOnly   bool // only port probes have failed
	probeFailed bool // at least one has
}

// schedule spaces the retries of something that is avoided.
type schedule struct {
	pace   adapter.Pace
	due    time.Time
	spared int // transfers that went elsewhere since the last retry
}

func (s *schedule) postpone(now time.Time) { s.due, s.spared = now.Add(s.pace.Next(now)), 0 }

func (s *schedule) isDue(minSpared int) bool {
	return s != nil && s.spared >= minSpared && !time.Now().Before(s.due)
}

// NewHealth returns a Health without failures. The pause before a retry doubles from firstPause (0
// is adapter.FirstPause) to adapter.MaxPause. onEvent may be nil; it must not block.
func NewHealth(firstPause time.Duration, onEvent func(PathEvent)) *Health {
	if onEvent == nil {
		onEvent = func(PathEvent) {}
	}
	h := &Health{firstPause: firstPause, onEvent: onEvent}
	h.mu.ports, h.mu.silent = map[string]*portHealth{}, map[target]*silence{}
	return h
}

func (h *Health) portLocked(name string) *portHealth {
	p := h.mu.ports[name]
	if p == nil {
		p = &portHealth{failures: map[Client]*failure{}, reached: reachedClients{}}
		h.mu.ports[name] = p
	}
	return p
}

func (h *Health) newSchedule(now time.Time) schedule {
	s := schedule{pace: adapter.Pace{First: h.firstPause}}
	s.postpone(now)
	return s
}

// Failed records that a target gave no answer on a path, or that its address was not resolved.
// The target is a DC target's number, or AnyConnection. began is the start of the attempt.
func (h *Health) Failed(path Path, number uint32, began time.Time) {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.avoidLocked(path, now).evidence.failed(number, began)
	if number != AnyConnection {
		h.silenceLocked(target{path, number}, now)
	}
}

// avoid ranks a path as failed until a retry passes. Unlike Failed, it holds back no batch and is
// no evidence against the port.
func (h *Health) avoid(path Path) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.avoidLocked(path, time.Now())
}

// ProbeFailed ranks a path as failed until a retry passes, so that the client's next connection
// takes another port. Most ports of a GPU host reach no node, so it affects no other client and no
// report.
func (h *Health) ProbeFailed(path Path) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.demoteLocked(path, time.Now()).probeFailed = true
}

// demoteLocked ranks a path behind the client's other paths.
func (h *Health) demoteLocked(path Path, now time.Time) *failure {
	p := h.portLocked(path.Port)
	f := p.failures[path.Client]
	if f == nil {
		if h.mu.paths >= maxFailures {
			h.evictFailureLocked()
		}
		f = &failure{retry: h.newSchedule(now), probeOnly: true}
		p.failures[path.Client] = f
		h.mu.paths++
	}
	f.last = now
	return f
}

func (h *Health) avoidLocked(path Path, now time.Time) *failure {
	p := h.portLocked(path.Port)
	p.noAnswers++
	f := h.demoteLocked(path, now)
	if f.probeOnly {
		f.first, f.probeOnly = now, false
	}
	if !p.suspect() && !slices.Contains(p.streak, path.Client) {
		p.streak, p.retry = append(p.streak, path.Client), h.newSchedule(now)
	}
	return f
}

// expendable reports whether f should be forgotten before other.
func (f *failure) expendable(other *failure) bool {
	if f.probeOnly != other.probeOnly {
		return f.probeOnly
	}
	return f.last.Before(other.last)
}

// evictFailureLocked forgets the path whose last failure is the oldest. Failed probes go first.
func (h *Health) evictFailureLocked() {
	var (
		from   *portHealth
		victim Client
	)
	for _, p := range h.mu.ports {
		for client, f := range p.failures {
			if from == nil || f.expendable(from.failures[victim]) {
				from, victim = p, client
			}
		}
	}
	delete(from.failures, victim)
	h.mu.paths--
}

// answered records that a target's adapter has answered on a path.
func (h *Health) answered(path Path, number uint32) {
	var events []PathEvent
	h.mu.Lock()
	own := h.portLocked(path.Port)
	own.streak, own.answered = nil, time.Now()
	own.reached.add(path.Client)
	delete(h.mu.silent, target{path, number})
	recovered := own.failures[path.Client]
	if recovered != nil {
		delete(own.failures, path.Client)
		h.mu.paths--
		if recovered.evidence.broken() {
			events = append(events, PathEvent{path, false})
		}
	}
	for name, p := range h.mu.ports {
		switch f := p.failures[path.Client]; {
		case f == nil:
		case recovered != nil:
			f.evidence.excuse()
		case f.evidence.answeredElsewhere(number, own.answered):
			events = append(events, PathEvent{Path{name, path.Client}, true})
		}
	}
	h.mu.Unlock()
	for _, e := range events {
		h.onEvent(e)
	}
}

// standing ranks a path against others to the same client.
type standing struct {
	grade       int
	failed      time.Time // last; zero unless the grade is pathFailed
	probeFailed bool      // since the path's last answer
}

// The grades of a path, best first.
const (
	pathHealthy = iota
	portSuspect
	pathFailed
)

func (h *Health) standing(path Path) standing {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.portLocked(path.Port)
	if f := p.failures[path.Client]; f != nil {
		return standing{pathFailed, f.last, f.probeFailed}
	}
	if p.suspect() {
		return standing{grade: portSuspect}
	}
	return standing{}
}

// scheduleLocked returns nil for a healthy path.
func (h *Health) scheduleLocked(path Path) *schedule {
	p := h.portLocked(path.Port)
	if f := p.failures[path.Client]; f != nil {
		return &f.retry
	}
	if p.suspect() {
		return &p.retry
	}
	return nil
}

// Spare counts a transfer that avoids a path, and reports whether ClaimRetry would succeed.
func (h *Health) Spare(path Path, minSpared int) (due bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.scheduleLocked(path)
	if s != nil {
		s.spared++
	}
	return s.isDue(minSpared)
}

// ClaimRetry reports whether the caller should test an avoided path now: its pause is over, and
// Spare has counted at least minSpared transfers. If so, the next pause begins.
func (h *Health) ClaimRetry(path Path, minSpared int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.scheduleLocked(path)
	if !s.isDue(minSpared) {
		return false
	}
	s.postpone(time.Now())
	return true
}
