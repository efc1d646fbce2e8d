package hwcheck

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"objstore/client"
	"objstore/internal/base/parallel"
	"objstore/internal/config"
	"objstore/internal/edge/portprobe"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/s3/rdma"
	routing "objstore/shard/adapter"
)

var (
	// errNoPath means that a port does not lead to the node, or that the node will not use it.
	errNoPath = errors.New("it does not reach the node")
	// errOtherHost means that data for the port would go to another host.
	errOtherHost = fmt.Errorf("%w: on the node's fabric, its LID belongs to another host", errNoPath)

	errNoDC = errors.New("the adapter has no DC, which needs ConnectX-5 or later and the package ibverbs-providers")
)

func portsRow() Row {
	return Row{Name: "ports", Expected: "at least one RDMA port of this host reaches the node"}
}

// probed is the result of a port's probe with one transport.
type probed struct {
	link link
	saw  string
	err  error
}

// findLinks probes all ports at once. It returns the links that work, those with DC first.
func (c *check) findLinks(ctx context.Context, s *scope) (links []link) {
	c.opts.Progress("Probing this host's RDMA ports.")
	ports, err := c.openPorts(ctx, s)
	if err != nil {
		c.add(portsRow(), "", err)
		return nil
	}
	results := make([][]probed, len(ports))
	parallel.For(len(ports), len(ports), func(i int) { results[i] = c.probePort(ctx, ports[i]) })
	var working []string
	for i, p := range ports {
		works := slices.ContainsFunc(results[i], func(r probed) bool { return r.err == nil })
		if works {
			working = append(working, p.row("").Port)
		}
		for _, r := range results[i] {
			if r.err == nil {
				links = append(links, r.link)
			}
			c.add(r.link.row("probe", "the port answers an empty WRITE"), r.saw, c.judgeProbe(r, works))
		}
	}
	switch {
	case len(working) > 0:
	case c.report.Count(Unknown) > 0 || len(ports) == 0:
		err = errors.New("no transfer was checked, because no port could be used; the rows above say why")
	default:
		err = mismatchf("none does, so no transfer was checked; the rows above say why")
	}
	c.add(portsRow(), strings.Join(working, ", "), err)
	dc := slices.DeleteFunc(slices.Clone(links), func(k link) bool { return !k.dc })
	return append(dc, slices.DeleteFunc(links, func(k link) bool { return k.dc })...)
}

// judgeProbe decides whether a failed probe is a mismatch. Most ports of a GPU host reach no node,
// so it is one only if the user has named the port, or its other transport works.
func (c *check) judgeProbe(r probed, portWorks bool) error {
	if !errors.Is(r.err, errNoPath) {
		return r.err
	}
	switch {
	case portWorks && r.link.dc:
		return mismatchf("%s: RC works, so compare --dc-key with the node's; %w", r.link.describe(), r.err)
	case portWorks || c.opts.Client.Adapters != "":
		return mismatchf("%s: %w", r.link.describe(), r.err)
	}
	return skipf("%s: %w", r.link.describe(), r.err)
}

// openPorts returns the selected ports that could be opened, and adds a row for each other one.
func (c *check) openPorts(ctx context.Context, s *scope) (ports []*port, err error) {
	lib, err := verbs.Load()
	if err != nil {
		return nil, err
	}
	base, err := url.Parse(c.opts.Client.Endpoint)
	if err != nil {
		return nil, err
	}
	lookup, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupNetIP(lookup, "ip", base.Hostname())
	if err != nil {
		return nil, err
	}
	route := routing.RouteTo(verbs.GIDFromAddr(addresses[0]))
	selected, err := selectPorts(lib, c.opts.Client.Adapters)
	if err != nil {
		return nil, err
	}
	for _, found := range selected {
		p := &port{Port: found}
		if err := p.open(s, lib, route, c.opts.Client.PKey); err != nil {
			if c.opts.Client.Adapters != "" {
				err = errors.New(err.Error()) // a port that the user has named is never skipped
			}
			c.add(p.row("probe"), "", err)
			continue
		}
		p.node = newNode(c.opts.Client, base, p.address())
		c.report.Emulated = c.report.Emulated || p.Info.Soft
		ports = append(ports, p)
	}
	return ports, nil
}

func selectPorts(lib *verbs.Library, adapters string) (ports []rdmaport.Port, err error) {
	names, err := config.ParseRDMAPorts(adapters)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		names = []config.RDMAPort{{}}
	}
	for _, name := range names {
		want := rdmaport.Name{Device: name.Device, Number: name.Port, Addr: name.Addr}
		found, err := rdmaport.Scan(lib, want, func(*verbs.Device, rdmaport.Port) error { return nil })
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(found, func(a, b rdmaport.Port) int { return strings.Compare(a.Name.Device, b.Name.Device) })
		ports = append(ports, found...)
	}
	return ports, nil
}

// probePort probes DC and then RC.
func (c *check) probePort(ctx context.Context, p *port) (results []probed) {
	for _, k := range []link{{p, true}, {p, false}} {
		if (k.dc && c.opts.Client.Transport == client.TransportRC) || (!k.dc && c.opts.Client.Transport == client.TransportDC) {
			continue
		}
		saw, err := patiently(ctx, func(s *scope) (string, error) { return c.probeLink(ctx, s, k) })
		results = append(results, probed{k, saw, explainRefusal(err)})
		if errors.Is(err, errOtherHost) {
			break
		}
	}
	return results
}

// probeLink probes with a valid key, so that only checkEmptyWrite depends on a key being ignored.
func (c *check) probeLink(ctx context.Context, s *scope, k link) (string, error) {
	if k.dc && k.direct == nil {
		return "", skipError{errNoDC}
	}
	r, err := k.newRegion(s, portprobe.NonceBytes)
	if err != nil {
		return "", err
	}
	t, err := c.newTarget(ctx, s, k, false)
	if k.dc && oerr.Is(err, oerr.NotImplemented) { // an older ConnectX, or a virtual function
		return "", skipError{errNoDC}
	}
	if err != nil {
		return "", err
	}
	body := t.token(r, 0).String()
	if k.dc && !k.ethernet() {
		copy(r.bytes, contents(len(r.bytes)))
		body = fmt.Sprintf("%s %x", t.token(r, len(r.bytes)), r.bytes)
	}
	a, err := t.probe(ctx, body)
	switch {
	case err != nil:
		return "", err
	case !strings.Contains(a.header.Get("X-Objstore-Features"), portprobe.Feature):
		return "", fmt.Errorf("the endpoint does not know port probes (%s); name the S3 port of an objstore node", a)
	case a.reason() == "other_host":
		return "", errOtherHost
	case a.refusal != nil:
		return "", a.refusal
	}
	saw := fmt.Sprintf("%s: %s", k.describe(), a)
	if k.dc {
		k.class = rdma.ParsePathOptions(a.header)
		saw += fmt.Sprintf("; the node's traffic class is %d, and its service level %d", k.class.TrafficClass, k.class.ServiceLevel)
	}
	return saw, nil
}

// explainRefusal sorts a node's refusal into those about the port, the transport and anything else.
func explainRefusal(err error) error {
	e, refused := errors.AsType[*client.Error](err)
	switch {
	case !refused:
		return err
	case e.Reason == rdma.ReasonNoDevice:
		return skipf("the node has no adapter for this transport: %w", withoutDetails(e))
	case e.Reason == "" || e.Reason == rdma.ReasonOff || e.Reason == "self_test" || e.Status == http.StatusBadRequest:
		return withoutDetails(e)
	}
	return fmt.Errorf("%w: %w", errNoPath, withoutDetails(e))
}
