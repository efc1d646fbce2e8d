package backlog

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
)

const (
	maxErrorRunes = 600
	leaderPause   = 250 * time.Millisecond // between two questions to a node that does not lead
)

// errorsRequest is the request of wire.MethodBacklogErrors.
type errorsRequest struct {
	Group   ident.Group `json:"group"`
	Buckets []ident.ID  `json:"buckets"`
}

// lastErrors is its reply, by subscriberKey.
type lastErrors map[string]lastError

type lastError struct {
	Text           string    `json:"text"`
	At             time.Time `json:"at"`
	FailingSeconds float64   `json:"failing_seconds,omitempty"` // by the leader's clock
	Denied         bool      `json:"denied,omitempty"`
	// FromCheck says that the failure is that of destinationChecks, which ends it even if nothing is pending.
	FromCheck bool `json:"from_check,omitempty"`
}

func subscriberKey(bucket ident.ID, kind metadata.SubscriberKind, name string) string {
	return fmt.Sprintf("%s/%s/%s", bucket, kind, name)
}

// Handle serves wire.MethodBacklogErrors.
func (s *Service) Handle(_ context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	var req errorsRequest
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if !slices.Contains(s.deps.Leads(), req.Group) {
		return nil, oerr.Errorf(op, oerr.NotLeader, "this node does not lead group %d", req.Group)
	}
	return json.Marshal(s.ownErrors(req))
}

func (s *Service) ownErrors(req errorsRequest) lastErrors {
	found := lastErrors{}
	for _, f := range s.deps.Facts() {
		var check checkFailure
		if f.Kind == metadata.SubscriberReplication {
			check = s.checks.failure(f.Target, f.Bucket)
		}
		if (f.LastError == "" && check.text == "") || f.Group != req.Group || !slices.Contains(req.Buckets, f.Bucket) {
			continue
		}
		if check.text != "" && f.FailingSince.IsZero() { // otherwise delivery knows better
			f.LastError, f.ErrorTime = check.text, check.last
			f.FailingSince, f.Denied = check.since, false
		}
		last := lastError{Text: fmt.Sprintf("%.*s", maxErrorRunes, f.LastError), At: f.ErrorTime.UTC(), Denied: f.Denied,
			FromCheck: check.text != ""}
		if !f.FailingSince.IsZero() {
			last.FailingSeconds = max(time.Since(f.FailingSince), time.Millisecond).Seconds()
		}
		found[subscriberKey(f.Bucket, f.Kind, f.Subscriber)] = last
	}
	return found
}

// lastErrors asks all nodes with a replica at once, so that one that hangs delays nothing, until the
// leader has answered or ctx ends.
func (s *Service) lastErrors(ctx context.Context, v *cluster.View, g ident.Group, logs []metadata.LogState) (lastErrors, error) {
	req := errorsRequest{Group: g}
	for i := range logs {
		req.Buckets = append(req.Buckets, logs[i].Span.Bucket)
	}
	if slices.Contains(s.deps.Leads(), g) {
		return s.ownErrors(req), nil
	}
	raw, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var found lastErrors
	var first sync.Once
	var calls sync.WaitGroup
	err = oerr.Errorf(op, oerr.Unavailable, "the leader of metadata group %d did not report its last errors", g)
	if v.Groups[g] == nil {
		return nil, err
	}
	for _, replica := range v.Groups[g].Replicas {
		calls.Go(func() {
			for more := true; more; more = retry.Pause(ctx, leaderPause) {
				if reply, failed := s.deps.Caller.Call(ctx, replica.Node, wire.MethodBacklogErrors, raw); failed == nil {
					first.Do(func() { err = json.Unmarshal(reply, &found) })
					cancel()
				}
			}
		})
	}
	calls.Wait()
	return found, err
}
