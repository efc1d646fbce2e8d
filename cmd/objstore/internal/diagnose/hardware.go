package diagnose

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"

	"objstore/admin"
	"objstore/client/hwcheck"
)

// CheckRDMA adds the hardware check to the archive. Without an endpoint in opts, it uses the node
// that answered. Call it after Collect, so that its faults are not in the nodes' logs and counters.
func (a *Archive) CheckRDMA(ctx context.Context, opts hwcheck.Options) *hwcheck.Report {
	var err error
	if opts.Client.Endpoint == "" || a.info == nil {
		opts.Client.Endpoint, err = s3Endpoint(a.endpoint, a.info)
	}
	if err != nil {
		a.hardware = hwcheck.NotRun(err)
		return a.hardware
	}
	opts.Cluster = a.info
	opts.NodeReport = func(ctx context.Context, id uint32) (admin.NodeReport, error) {
		return ask(ctx, func(ctx context.Context) (admin.NodeReport, error) { return a.client.NodeReport(ctx, id) })
	}
	a.hardware = hwcheck.Run(ctx, opts)
	return a.hardware
}

// s3Endpoint returns the S3 port of the node that answered at an admin endpoint. It keeps the
// endpoint's host where a certificate needs it, or the node names no address for other hosts.
func s3Endpoint(adminEndpoint string, info *admin.Info) (string, error) {
	if info == nil {
		return "", errors.New("no node answered or accepted the key")
	}
	base, err := url.Parse(adminEndpoint)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.ID == info.AnsweredBy })
	if i < 0 {
		return "", errors.New("the node that answered is not a member of the cluster; pass --s3-endpoint")
	}
	host, port, err := net.SplitHostPort(info.Nodes[i].S3)
	if err != nil {
		return "", fmt.Errorf("the node's S3 address: %w; pass --s3-endpoint", err)
	}
	if address, err := netip.ParseAddr(host); err != nil || address.IsUnspecified() || address.IsLoopback() || base.Scheme == "https" {
		host = base.Hostname()
	}
	return base.Scheme + "://" + net.JoinHostPort(host, port), nil
}

// hardwareLines names the rows that did not pass.
func (a *Archive) hardwareLines() []string {
	if a.hardware == nil {
		return nil
	}
	lines := []string{a.hardware.Totals()}
	for _, row := range a.hardware.Rows {
		if row.Verdict == hwcheck.Fail || row.Verdict == hwcheck.Unknown {
			lines = append(lines, fmt.Sprintf("%s %s: %s", row.Verdict, row.Title(), row.Saw))
		}
	}
	return limited(lines)
}
