package iamtest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
)

// Source is one node's cluster.Source. It is safe for concurrent use.
type Source struct {
	group *group
	view  atomic.Pointer[cluster.View]
	err   atomic.Pointer[error]
	syncs atomic.Int64
}

// group stands in for the Raft group that the nodes share.
type group struct {
	sync.Mutex
	state *cluster.State
	view  *cluster.View
}

func newSource() *Source {
	state := cluster.NewState()
	return (&Source{group: &group{state: state, view: state.View()}}).follower()
}

func (s *Source) follower() *Source {
	f := &Source{group: s.group}
	f.catchUp()
	return f
}

func (s *Source) catchUp() *cluster.View {
	s.group.Lock()
	defer s.group.Unlock()
	s.view.Store(s.group.view)
	return s.group.view
}

// Fail makes Sync and Exec return err, as on a node that is cut off. nil reconnects the node.
func (s *Source) Fail(err error) { s.err.Store(&err) }

func (s *Source) failure() error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Syncs returns the number of Sync calls so far.
func (s *Source) Syncs() int { return int(s.syncs.Load()) }

// View implements cluster.Source.
func (s *Source) View() *cluster.View { return s.view.Load() }

// Sync implements cluster.Source.
func (s *Source) Sync(context.Context) (*cluster.View, error) {
	s.syncs.Add(1)
	if err := s.failure(); err != nil {
		return nil, err
	}
	return s.catchUp(), nil
}

// Exec implements cluster.Source. As in a real cluster, the command is encoded and checked against the format level.
func (s *Source) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if err := s.failure(); err != nil {
		return cluster.CommandResult{}, err
	}
	stamped := *cmd
	stamped.Now = time.Now().UnixMilli()
	if stamped.RequestID.IsZero() {
		stamped.RequestID = ident.New()
	}
	entry, err := stamped.Encode()
	if err != nil {
		return cluster.CommandResult{}, err
	}
	decoded, err := cluster.DecodeCommand(entry)
	if err != nil {
		return cluster.CommandResult{}, err
	}
	s.group.Lock()
	defer s.group.Unlock()
	if err := s.group.view.CheckEntry(entry); err != nil {
		return cluster.CommandResult{}, err
	}
	res := s.group.state.Apply(decoded)
	s.group.view = s.group.state.View()
	s.view.Store(s.group.view)
	return res, res.Err()
}
