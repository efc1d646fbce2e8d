package masterkey

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/keys/kms"
)

const (
	peerTimeout = 8 * time.Second
	workTimeout = peerTimeout - time.Second // leaves a node time to say what it was waiting for
	concurrency = 8                         // calls to the backend, by one probe or rotation
)

// sample is a bucket key for a node to try. wire.MethodKeyProbe takes a list of them.
type sample struct {
	Name    string `json:"name"`
	Wrapped []byte `json:"wrapped"`
	// Only asks just whether the node can use the samples' keys.
	Only bool `json:"only,omitempty"`
}

// probe is a node's answer about one key. wire.MethodKeyProbe returns a list of them.
type probe struct {
	Name   string `json:"name"`
	Newest string `json:"newest,omitempty"`
	Error  string `json:"error,omitempty"`
}

// Serve registers the calls that other nodes make.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodKeyProbe, wire.RoleNode, s.handleProbe)
	handle(wire.MethodKeySettle, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, workTimeout)
		defer cancel()
		return nil, s.deps.Keyring.Settle(ctx)
	})
}

func (s *Service) handleProbe(ctx context.Context, _ wire.Peer, request []byte) ([]byte, error) {
	var samples []sample
	if err := json.Unmarshal(request, &samples); err != nil {
		return nil, oerr.E("kms.probe", oerr.InvalidArgument, err)
	}
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	if len(samples) > 0 && samples[0].Only {
		return s.probeOnly(ctx, samples)
	}
	if err := s.probing.take(ctx); err != nil {
		return nil, err
	}
	defer s.probing.release()
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return nil, err
	}
	keys := slices.Collect(maps.Values(v.MasterKeys))
	probes := make([]probe, len(keys))
	parallel.For(len(keys), concurrency, func(i int) {
		newest, err := s.deps.Keyring.Newest(ctx, keys[i])
		for _, b := range samples {
			if err == nil && b.Name == keys[i].Name && kms.Version(b.Wrapped) != newest {
				_, err = s.deps.Keyring.Unwrap(ctx, b.Name, b.Wrapped)
			}
		}
		probes[i] = probe{keys[i].Name, newest, kms.Explain(err)}
	})
	return json.Marshal(probes)
}

// probeOnly answers a node whose keys fail. A failure that is known is not tried again, so an outage
// of Vault does not multiply the calls to it. A success is always new.
func (s *Service) probeOnly(ctx context.Context, samples []sample) ([]byte, error) {
	known := s.health.Load()
	probes := make([]probe, len(samples))
	parallel.For(len(samples), concurrency, func(i int) {
		name := samples[i].Name
		if probes[i] = (probe{Name: name, Error: cmp.Or(known.problem, known.named[name])}); probes[i].Error == "" {
			_, err := s.deps.Keyring.Unwrap(ctx, name, samples[i].Wrapped)
			if err == nil && name == sse.DefaultKeyName { // the test that the asking node failed; see check
				_, err = s.deps.Keyring.Newest(ctx, &cluster.MasterKey{Name: name, Check: cluster.Bytes(samples[i].Wrapped)})
			}
			probes[i].Error = kms.Explain(err)
		}
	})
	return json.Marshal(probes)
}

// usableElsewhere returns the names of those keys that some member can use now.
func (s *Service) usableElsewhere(ctx context.Context, v *cluster.View, samples []sample) map[string]bool {
	request, err := json.Marshal(samples)
	if err != nil || len(samples) == 0 {
		return nil
	}
	usable := map[string]bool{}
	s.callAll(ctx, v, wire.MethodKeyProbe, request, func(_ string, reply []byte) error {
		var probes []probe
		err := json.Unmarshal(reply, &probes)
		for _, p := range probes {
			usable[p.Name] = usable[p.Name] || p.Error == ""
		}
		return err
	})
	return usable
}

// settle waits until every member has stored the keys that it has wrapped so far.
func (s *Service) settle(ctx context.Context, v *cluster.View) (problems []string) {
	return s.callAll(ctx, v, wire.MethodKeySettle, nil, func(string, []byte) error { return nil })
}

// callAll calls every member, and passes each reply to use. It describes the calls that failed.
func (s *Service) callAll(ctx context.Context, v *cluster.View, method wire.Method, request []byte,
	use func(node string, reply []byte) error) (problems []string) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	ids := v.Members()
	replies, errs := make([][]byte, len(ids)), make([]error, len(ids))
	parallel.For(len(ids), len(ids), func(i int) { replies[i], errs[i] = s.deps.Caller.Call(ctx, ids[i], method, request) })
	for i, err := range errs {
		name := v.Nodes[ids[i]].Name
		if err == nil {
			err = use(name, replies[i])
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("node %s: %s", name, oerr.Message(err)))
		}
	}
	return problems
}

// survey is what the members say about the keys.
type survey struct {
	newest   map[string]string // of the keys that every member can use, with the same newest version
	usable   map[string]bool   // the keys that at least one member can use
	problems []string
}

func (s *Service) survey(ctx context.Context, v *cluster.View, samples []sample) survey {
	request, err := json.Marshal(samples)
	if err != nil {
		return survey{problems: []string{err.Error()}}
	}
	result := survey{newest: map[string]string{}, usable: map[string]bool{}}
	if v.MasterKeys[sse.DefaultKeyName] == nil {
		if _, err := s.deps.Keyring.Verify(ctx, sse.DefaultKeyName); err != nil {
			result.problems = []string{kms.Explain(err)}
		}
	}
	nodes := map[probe][]string{} // that gave each answer
	result.problems = append(result.problems, s.callAll(ctx, v, wire.MethodKeyProbe, request, func(node string, reply []byte) error {
		var probes []probe
		err := json.Unmarshal(reply, &probes)
		for _, p := range probes {
			nodes[p] = append(nodes[p], node)
		}
		return err
	})...)
	versions, all := map[string][]string{}, len(v.Members())
	for p, names := range nodes {
		result.usable[p.Name] = result.usable[p.Name] || p.Error == ""
		switch where := strings.Join(names, ", "); {
		case p.Error != "":
			result.problems = append(result.problems, fmt.Sprintf("key %s on %s: %s", p.Name, where, p.Error))
		case kms.Retired(v, p.Newest):
			result.problems = append(result.problems, fmt.Sprintf(
				"key %s on %s: the key file ends with the retired version %s; move it above the current line", p.Name, where, p.Newest))
		case len(names) == all:
			result.newest[p.Name] = p.Newest
		default:
			versions[p.Name] = append(versions[p.Name], p.Newest+" on "+where)
		}
	}
	for name, list := range versions {
		slices.Sort(list)
		if len(list) > 1 {
			result.problems = append(result.problems, fmt.Sprintf("key %s: the newest version is %s; give every node the same keys",
				name, strings.Join(list, " but ")))
		}
	}
	slices.Sort(result.problems)
	return result
}
