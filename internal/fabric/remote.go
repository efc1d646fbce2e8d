package fabric

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"objstore/internal/oerr"
)

const (
	maxAsked = 32   // hosts asked at the same time
	maxParts = 4096 // ports with their interfaces, and skipped facts, of one host: a list of findings of each is kept
)

// Remote is one host that answers a coordinator: an agent (Dial), or a running node (NewAsked). What was opened there ends
// with it. Its methods are not safe for concurrent use.
type Remote interface {
	// Call asks one question and decodes the answer into into, which may be nil. It ends when ctx does.
	Call(ctx context.Context, op string, body, into any) error
	// Close ends it; it is idempotent.
	Close() error
}

// Dialer reaches the host of a name.
type Dialer func(ctx context.Context, host string) (Remote, error)

// askHost asks for the facts of a host, which listens for its switch for as long as lldp.
func askHost(ctx context.Context, r Remote, lldp time.Duration) (*Host, error) {
	h := new(Host)
	if err := r.Call(ctx, opHost, hostBody{LLDP: lldp}, h); err != nil {
		return nil, err
	}
	if h.holed() {
		return nil, oerr.Errorf("fabric.askHost", oerr.Corrupt, "the answer has a null where a device, a port or an interface is expected")
	}
	if n := h.parts(); n > maxParts {
		return nil, oerr.Errorf("fabric.askHost", oerr.Corrupt, "the answer has %d devices, ports, interfaces and skipped facts, expected at most %d: more than a machine has", n, maxParts)
	}
	if name := h.strange(); name != "" {
		return nil, oerr.Errorf("fabric.askHost", oerr.Corrupt, "the answer names a device or interface %s, expected letters, digits and ._:@+- alone: it would stand in commands; run pfc-check host there", quoted(name))
	}
	return h, nil
}

// strange is a name that a fix would put into a command and a shell would take for more than a name, or none.
func (h *Host) strange() string {
	names := slices.Clone(h.Devices.Value)
	var below func(list []*Netdev)
	below = func(list []*Netdev) {
		for _, n := range list {
			names = append(names, n.Name)
			below(n.Lower)
		}
	}
	for _, d := range h.Device {
		names = append(names, d.Name, d.PCI.Address.Value)
	}
	for _, p := range h.ports() {
		below(p.Netdev)
		for _, g := range p.GIDs {
			names = append(names, g.Netdev)
		}
	}
	at := slices.IndexFunc(names, func(name string) bool {
		return strings.HasPrefix(name, "-") || len(name) > maxName || strings.ContainsFunc(name, func(r rune) bool {
			return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("._:@+-", r))
		})
	})
	if at < 0 {
		return ""
	}
	return names[at]
}

// parts counts what findings may be about.
func (h *Host) parts() int {
	n := len(h.Devices.Value) + len(h.Device) + len(h.Skipped)
	for _, p := range h.ports() {
		n++
		for _, x := range p.Netdev {
			n += len(x.Physical())
		}
	}
	return n
}

// holed reports an empty place in one of the lists, which no honest host leaves.
func (h *Host) holed() bool {
	var hole func([]*Netdev) bool
	hole = func(list []*Netdev) bool {
		return slices.ContainsFunc(list, func(n *Netdev) bool { return n == nil || hole(n.Lower) })
	}
	return slices.ContainsFunc(h.Device, func(d *Device) bool {
		return d == nil || slices.ContainsFunc(d.Port, func(p *Port) bool { return p == nil || hole(p.Netdev) })
	})
}

// askSamples asks for the counters of a host's ports.
func askSamples(ctx context.Context, r Remote) ([]PortSample, error) {
	var s []PortSample
	return s, r.Call(ctx, opSamples, nil, &s)
}

// Collect asks all hosts, at most maxAsked at a time. A host that does not answer is a Member with an error and has no
// Remote. Those of the others stay open; the caller closes them.
func Collect(ctx context.Context, hosts []string, dial Dialer, lldp time.Duration) ([]Member, []Remote) {
	return CollectWithin(ctx, hosts, dial, lldp, time.Minute)
}

// CollectWithin is Collect with another timeout than a minute. Each host has timeout plus lldp from when its turn comes, so
// the hosts of a large cluster do not time out while they wait for others.
func CollectWithin(ctx context.Context, hosts []string, dial Dialer, lldp, timeout time.Duration) ([]Member, []Remote) {
	members, remotes := make([]Member, len(hosts)), make([]Remote, len(hosts))
	slots := make(chan struct{}, maxAsked)
	var all sync.WaitGroup
	for i, name := range hosts {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, timeout+lldp)
			defer cancel()
			members[i] = Member{Name: name}
			r, err := dial(ctx, name)
			if err != nil {
				members[i].Err = err
				return
			}
			h, err := askHost(ctx, r, lldp)
			if err != nil {
				members[i].Err = err
				_ = r.Close() // Its error would repeat the cause.
				return
			}
			h.Name = name // as the operator calls it
			members[i].Host, remotes[i] = h, r
		})
	}
	all.Wait()
	return members, remotes
}
