package s3rdma

import (
	"errors"
	"net/netip"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma/mover"
	"objstore/shard/dc"
)

type loggedFailure struct {
	memory netip.Addr
	port   string
	cause  mover.Cause
}

// sayNoRDMA logs why requests that ask for RDMA will be declined: nothing to worry about where there is no adapter. One whose
// memory could not be pinned is there, though no port of it is fit.
func (s *Service) sayNoRDMA(err error) {
	why := oerr.Message(err)
	s.declined.Store(&why)
	for _, expected := range []error{verbs.ErrBuiltWithout, verbs.ErrLibraryAbsent, verbs.ErrNoDevice} {
		if errors.Is(err, expected) && !errors.Is(err, verbs.ErrMemlock) {
			s.deps.Log.Info("S3 over RDMA is declined", "reason", err)
			return
		}
	}
	s.deps.Log.Warn("S3 over RDMA is declined", "reason", err)
}

// logPortChange logs that a port entered service (a nil reason) or left it.
func (s *Service) logPortChange(message, transport, port string, reason error) {
	if errors.Is(reason, dc.ErrSelfTest) {
		s.deps.Log.Error("RDMA self-test failed; the port declines this transport until a retry passes", "port", port, "transport", transport, "reason", reason)
		return
	}
	if reason == nil {
		s.deps.Log.Warn(message, "port", port, "up", true)
		return
	}
	s.deps.Log.Warn(message, "port", port, "up", false, "reason", reason)
}

func (s *Service) connectionEvent(e dc.Event) {
	switch e.Kind {
	case dc.EventRail:
		s.logPortChange("RDMA port changed (RC transport)", "rc", e.Rail, e.Err)
	case dc.EventBuffers:
		s.deps.Log.Warn("shard buffers could not be registered; RC transfers copy through staging memory", "port", e.Rail, "err", e.Err)
	case dc.EventStuck:
		s.deps.Log.Error("queue pair could not be destroyed; its memory is quarantined until that succeeds", "port", e.Rail, "err", e.Err)
	}
}

func (s *Service) fabricEvent(e dc.Event) {
	switch e.Kind {
	case dc.EventRail:
		s.logPortChange("RDMA port changed", "dc", e.Rail, e.Err)
	case dc.EventMend:
		s.deps.Log.Warn("DC initiator could not be restarted; retrying", "port", e.Rail, "err", e.Err)
	case dc.EventBuffers:
		s.deps.Log.Warn("shard buffers could not be registered; S3 over RDMA copies through staging memory", "port", e.Rail, "err", e.Err)
	case dc.EventStuck:
		s.deps.Log.Error("DC initiator could not be destroyed; its memory is quarantined until it is destroyed with its device", "port", e.Rail, "err", e.Err)
	}
}

func (s *Service) pathEvent(e dc.PathEvent) {
	if e.Broken {
		s.deps.Log.Warn("RDMA port gets no answer from a client that answers on another port; avoiding it for this client",
			"port", e.Port, "client", e.Client.String(), "hint", "check the client's route to this port; if other clients fail too, check the port's switch and its uplinks")
		return
	}
	s.deps.Log.Info("RDMA port reaches the client again", "port", e.Port, "client", e.Client.String())
}

func (s *Service) moverEvent(e mover.Event) {
	switch e.Kind {
	case mover.EventPenalty:
		s.deps.Log.Warn("RDMA requests of this access key and address are declined after repeated remote access errors",
			"audit", true, "duration", e.Penalty, "access_key", e.AccessKey, "remote", e.Remote, "memory", e.Memory)
	case mover.EventDenied:
		s.deps.Log.Warn("RDMA request denied", "audit", true, "access_key", e.AccessKey, "remote", e.Remote, "memory", e.Memory, "reason", e.Err)
	case mover.EventFailed:
		s.deps.Metrics.S3RDMAFailure(string(e.Cause))
		c := s.active.Load()
		if c != nil && c.firstOf(loggedFailure{e.Memory, e.Port, e.Cause}, time.Now()) {
			s.deps.Log.Error("RDMA transfer failed", "cause", e.Cause, "client", e.Memory, "port", e.Port, "err", e.Err, "hint", e.Cause.Hint(e.MTU))
		}
	}
}

// firstOf reports whether a failure has not been logged lately.
func (c *clientRDMA) firstOf(f loggedFailure, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.mu.logged[f]; ok && now.Sub(at) < sameFailure {
		return false
	}
	if len(c.mu.logged) >= maxLogged {
		clear(c.mu.logged)
	}
	c.mu.logged[f] = now
	return true
}
