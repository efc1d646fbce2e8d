package fabric

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"objstore/internal/oerr"
)

const (
	maxSessions = 4               // coordinators at the same time
	answerWait  = 1 * time.Second // for an answer, before the question has to be put again: ways there have few places

	// sessionIdle is how long a session lives without a question. Who is only read from hears nothing during a phase.
	sessionIdle = MaxPhase + runOverhead + maxSettle + setUpLimit
)

// Question is what a coordinator asks a running node. Put again with the same number it waits on for the same answer, so
// that no request over the way there is long, and one whose answer was lost does nothing twice.
type Question struct {
	Session string          `json:"session"` // the coordinator's own, at random
	Number  uint64          `json:"number"`  // 1 for its first question, and one more for each; some may get lost on the way
	Op      string          `json:"op"`
	Body    json.RawMessage `json:"body,omitempty"`
}

// Answer is what the node says.
type Answer struct {
	Done bool            `json:"done"` // false: put the question again
	Err  string          `json:"error,omitempty"`
	Body json.RawMessage `json:"body,omitempty"`
}

// opEnd ends a session and all that it opened.
const opEnd = "end"

// Service answers coordinators for a running node, as an Agent does for a host. Whoever carries questions to it has to know
// that they come from somebody who may administer the node. It is safe for concurrent use.
type Service struct {
	answerer
	life   context.Context
	cancel context.CancelFunc
	all    sync.WaitGroup // questions being answered, and sessions being ended
	mu     struct {
		sync.Mutex
		held   map[string]*held
		closed bool
	}
}

// held is one session with its last question.
type held struct {
	ctx    context.Context
	cancel context.CancelFunc
	idle   *time.Timer
	mu     struct {
		sync.Mutex
		number uint64
		asked  *asked
	}
	session session
}

// asked is a question that was put.
type asked struct {
	done   chan struct{}
	answer Answer // once done is closed
}

// NewService makes a service. load and shards may be nil: then the tests that need them are refused by name.
func NewService(sys System, load Load, shards Shards) *Service {
	s := &Service{answerer: answerer{sys, load, shards}}
	s.life, s.cancel = context.WithCancel(context.Background())
	s.mu.held = map[string]*held{}
	return s
}

// Ask puts a question, or waits on for the answer of one. Errors: InvalidArgument for a question out of order; Busy with too
// many sessions; Closed after Close. What went wrong with the question itself is in the answer.
func (s *Service) Ask(ctx context.Context, q Question) (Answer, error) {
	const op = "fabric.Ask"
	if q.Op == opEnd {
		s.end(q.Session)
		return Answer{Done: true}, nil
	}
	h, err := s.find(q)
	if err != nil {
		return Answer{}, err
	}
	h.mu.Lock()
	a := h.mu.asked
	switch {
	case q.Number == h.mu.number && a != nil:
	case q.Number > h.mu.number && a.over():
		a = &asked{done: make(chan struct{})}
		h.mu.number, h.mu.asked = q.Number, a
		if !s.begin(h, a, q) {
			h.mu.Unlock()
			return Answer{}, oerr.Errorf(op, oerr.Closed, "the node is stopping")
		}
	default:
		n := h.mu.number
		h.mu.Unlock()
		return Answer{}, oerr.Errorf(op, oerr.InvalidArgument, "read question %d, expected %d, or a later one once that one is answered", q.Number, n)
	}
	h.mu.Unlock()
	wait := time.NewTimer(answerWait)
	defer wait.Stop()
	select {
	case <-a.done:
		return a.answer, nil
	case <-wait.C:
		return Answer{}, nil
	case <-ctx.Done():
		return Answer{}, oerr.E(op, oerr.KindOf(ctx.Err()), context.Cause(ctx))
	}
}

// over reports whether a question is answered; that there is none counts.
func (a *asked) over() bool {
	if a == nil {
		return true
	}
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

// begin answers a question in the background; false when the service is closed.
func (s *Service) begin(h *held, a *asked, q Question) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return false
	}
	s.all.Go(func() {
		defer close(a.done)
		body, err := h.session.answer(h.ctx, request{q.Op, q.Body})
		a.answer = Answer{Done: true, Body: body}
		if err != nil {
			a.answer = Answer{Done: true, Err: oerr.Message(err)}
		}
	})
	return true
}

// find returns the session of a question, a new one for a first question.
func (s *Service) find(q Question) (*held, error) {
	const op = "fabric.Ask"
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.mu.held[q.Session]
	switch {
	case s.mu.closed:
		return nil, oerr.Errorf(op, oerr.Closed, "the node is stopping")
	case h != nil:
		h.idle.Reset(sessionIdle)
		return h, nil
	case q.Number != 1 || q.Session == "":
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "session %q is not known: the node restarted, or the session was idle for %s", q.Session, sessionIdle)
	case len(s.mu.held) >= maxSessions:
		return nil, oerr.Errorf(op, oerr.Busy, "%d checks of the fabric are under way at this node", maxSessions)
	}
	h = &held{session: session{about: &s.answerer}}
	h.ctx, h.cancel = context.WithCancel(s.life)
	h.idle = time.AfterFunc(sessionIdle, func() { s.end(q.Session) })
	s.mu.held[q.Session] = h
	return h, nil
}

// end ends the session of an id. One that is not there has ended already.
func (s *Service) end(id string) {
	s.mu.Lock()
	h := s.mu.held[id]
	delete(s.mu.held, id)
	if h != nil {
		s.all.Add(1)
		defer s.all.Done()
	}
	s.mu.Unlock()
	if h != nil {
		h.end()
	}
}

// end stops the session's question and closes what it opened.
func (h *held) end() {
	h.idle.Stop()
	h.cancel()
	h.mu.Lock()
	a := h.mu.asked
	h.mu.Unlock()
	if a != nil {
		<-a.done
	}
	h.session.close()
}

// Close ends all sessions and waits for them. It is idempotent.
func (s *Service) Close() error {
	s.mu.Lock()
	s.mu.closed = true
	held := s.mu.held
	s.mu.held = nil
	s.mu.Unlock()
	s.cancel()
	for _, h := range held {
		h.end()
	}
	s.all.Wait()
	return nil
}
