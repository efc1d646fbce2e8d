package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/node/internal/storage/folder"
)

const surveyCalls = 64 // at a time

// survivor is a node that takes part.
type survivor struct {
	participant
	*report
	addr string // where it waits; empty for the coordinator
}

// survey is what the coordinator has found.
type survey struct {
	survivors []*survivor  // by node number
	addresses folder.Seeds // of every node that a survivor or the backup knows
}

// survey collects the reports of all waiting nodes. It calls every address that it hears of, whichever node had it.
func (n *Node) survey(ctx context.Context, extra []string) (*survey, error) {
	own, err := n.do(ctx, &request{Step: stepReport})
	if err != nil {
		return nil, err
	}
	s := &survey{addresses: folder.Seeds{}}
	todo := slices.Clone(extra)
	learn := func(addresses folder.Seeds) {
		for id, addr := range addresses {
			if !n.excludes(id) {
				s.addresses[id], todo = addr, append(todo, addr)
			}
		}
	}
	if n.backup != nil {
		learn(folder.SeedsOf(n.backup.view, 0))
	}
	called := map[string]bool{}
	for found := []*survivor{{participant: n, report: own.Report}}; len(found) > 0; {
		for _, f := range found {
			if other := s.find(f.Node); other == nil {
				s.survivors = append(s.survivors, f)
				learn(f.Addresses)
			} else if other.Session != f.Session {
				return nil, fmt.Errorf("objstore recover runs twice for node %s: stop the one with the older copy of its folders", f.Name)
			}
		}
		next := slices.DeleteFunc(todo, func(addr string) bool {
			was := called[addr]
			called[addr] = true
			return was
		})
		if found, err = n.callAll(ctx, next); err != nil {
			return nil, err
		}
		todo = nil
	}
	slices.SortFunc(s.survivors, func(a, b *survivor) int { return int(a.Node) - int(b.Node) })
	return s, nil
}

func (s *survey) find(id ident.Node) *survivor {
	for _, v := range s.survivors {
		if v.Node == id {
			return v
		}
	}
	return nil
}

// nodeNames returns the names in the backup and in this node's copy of group 0. It may have neither.
func (n *Node) nodeNames() ident.NodeNames {
	names := ident.NodeNames{}
	if n.backup != nil {
		names = n.backup.view.NodeNames()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.Copy(names, n.mu.names)
	return names
}

// callAll returns the nodes that wait at the addresses. A member that answers but does not wait is an error.
func (n *Node) callAll(ctx context.Context, addrs []string) ([]*survivor, error) {
	var mu sync.Mutex
	var found []*survivor
	names := n.nodeNames()
	problems := map[ident.Node]error{}
	n.names.Prepare(ctx, addrs...)
	var calls errgroup.Group
	calls.SetLimit(surveyCalls)
	for _, addr := range addrs {
		calls.Go(func() error {
			id := n.identify(ctx, addr)
			if id == 0 || n.excludes(id) {
				return nil
			}
			p := &peer{creds: n.creds, names: n.names, addr: addr, accept: func(other ident.Node) error {
				if other != id {
					return fmt.Errorf("node %s answers in place of node %s", names.Of(other), names.Of(id))
				}
				return nil
			}}
			r, err := p.do(ctx, &request{Step: stepReport, Level: format.Newest})
			mu.Lock()
			defer mu.Unlock()
			switch {
			case wire.UnknownMethod(err):
				problems[id] = fmt.Errorf("node %s is still running at %s: stop it; if it has survived, run objstore recover --wait there", names.Of(id), addr)
			case err != nil:
				problems[id] = fmt.Errorf("node %s answers at %s, but does not take part: %w", names.Of(id), addr, err)
			case r.Report == nil || r.Report.Node != id:
				problems[id] = fmt.Errorf("node %s at %s sent no valid report", names.Of(id), addr)
			case r.Report.Level != format.Newest: // It could not read the rows, and would leave its folders open to its release.
				problems[id] = fmt.Errorf("node %s at %s runs another release: run objstore recover --wait there with this version", names.Of(id), addr)
			default:
				found = append(found, &survivor{participant: p, report: r.Report, addr: addr})
			}
			return nil
		})
	}
	errs := []error{calls.Wait(), ctx.Err()}
	for _, id := range slices.Sorted(maps.Keys(problems)) {
		errs = append(errs, problems[id])
	}
	return found, errors.Join(errs...)
}

// identify returns the member that listens at addr, or 0.
func (n *Node) identify(ctx context.Context, addr string) (id ident.Node) {
	conf := n.creds.MemberConfig(pki.ProtoRPC, func(peer ident.Node) error {
		id = peer
		return nil
	})
	if c, err := wire.DialTLS(ctx, n.names, addr, conf, pki.ProtoRPC, dialTimeout, wire.DefaultHandshakeTimeout); err == nil {
		_ = c.Close() // nothing was sent
	}
	return id
}
