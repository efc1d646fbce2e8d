package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"objstore/cluster"
	"objstore/internal/base/dnscache"
	"objstore/internal/ident"
)

// checkLost makes sure that the operator has declared every missing node and drive lost, and nothing else. It sets record.Lost.
func (p *Plan) checkLost(ctx context.Context) error {
	v := p.editor.View()
	known := maps.Clone(p.addresses) // the map may be older than some nodes
	for id, n := range v.Nodes {
		known[id] = n.Internode
	}
	var problems []error
	declared := map[ident.Node]bool{}
	for _, word := range p.options.Lost {
		var matches []ident.Node
		for id := range known {
			if word == strconv.Itoa(int(id)) || (v.Nodes[id] != nil && v.Nodes[id].Name == word) {
				matches = append(matches, id)
			}
		}
		missing := slices.DeleteFunc(slices.Clone(matches), func(id ident.Node) bool { return p.find(id) != nil })
		switch {
		case len(matches) == 0:
			problems = append(problems, fmt.Errorf("--lost: the cluster has no node %q", word))
		case len(missing) == 0:
			problems = append(problems, fmt.Errorf("--lost: node %s is not lost: it takes part in this recovery", word))
		}
		for _, id := range missing {
			declared[id] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(known)) {
		n := v.Nodes[id]
		switch {
		case p.find(id) != nil, n != nil && n.Removed, v.Excluded(id):
		case declared[id]:
			p.record.Lost = append(p.record.Lost, id)
		default:
			problems = append(problems, p.missingError(v.NodeName(id), known[id]))
		}
	}
	if len(problems) > 0 && p.self.backup != nil {
		problems = append(problems, errors.New("a node that is waiting but does not answer has other keys: pass --new-keys on all nodes or on none, with the same --backup"))
	}
	return errors.Join(errors.Join(problems...), p.checkLostDrives(v), p.checkSilent(ctx, v))
}

// missingError describes a node that neither takes part nor is declared lost.
func (p *Plan) missingError(name, addr string) error {
	if known, err := p.self.names.Check(addr); !known && err != nil {
		return fmt.Errorf("node %s was not asked: %w; repair DNS or add the name to /etc/hosts, or add the node to --lost if it will never return", name, err)
	}
	return fmt.Errorf("node %s does not answer at %s: run objstore recover --wait there, or add it to --lost if it will never return", name, addr)
}

func (p *Plan) checkLostDrives(v *cluster.View) error {
	var problems []error
	for _, id := range p.options.LostDrives {
		if v.Drives[id] == nil {
			problems = append(problems, fmt.Errorf("--lost-drives: the cluster has no drive %d", id))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		d := v.Drives[id]
		s := p.find(d.Node)
		if s == nil || d.State == cluster.DriveRemoved || v.GivenUp(d) {
			continue
		}
		present := slices.ContainsFunc(s.Drives, func(have driveReport) bool { return have.ID == id })
		switch declared := slices.Contains(p.options.LostDrives, id); {
		case present && declared:
			problems = append(problems, fmt.Errorf("--lost-drives: drive %d is not lost: node %s has it", id, s.Name))
		case !present && !declared:
			problems = append(problems, fmt.Errorf("node %s lacks drive %d (%s): give it that folder too, or add %d to --lost-drives if it will never return", s.Name, id, d.Path, id))
		}
	}
	return errors.Join(problems...)
}

// checkSilent refuses lost nodes at whose address something other than a survivor listens.
func (p *Plan) checkSilent(ctx context.Context, v *cluster.View) error {
	problems := make(chan error, len(p.record.Lost))
	for _, id := range p.record.Lost {
		go func() { problems <- p.checkStopped(ctx, v.NodeName(id), p.addresses[id]) }()
	}
	var err error
	for range p.record.Lost {
		err = errors.Join(err, <-problems)
	}
	return err
}

func (p *Plan) checkStopped(ctx context.Context, name, addr string) error {
	if addr == "" {
		return nil
	}
	switch err := p.self.connect(ctx, addr); {
	case dnscache.Inconclusive(err):
		return fmt.Errorf("cannot check that node %s has stopped: %w; repair DNS, or add the name to /etc/hosts", name, err)
	case err == nil && p.find(p.self.identify(ctx, addr)) == nil:
		return fmt.Errorf("node %s is declared lost, but something still answers at %s: stop it first", name, addr)
	}
	return nil
}
