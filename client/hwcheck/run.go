package hwcheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/client"
	"objstore/internal/base/retry"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

const (
	// MinSize and MaxSize bound Options.Size.
	MinSize = 256 << 10
	MaxSize = 1 << 30

	requestTimeout = 30 * time.Second // longer than a node lets a transfer hang
	declinePause   = 500 * time.Millisecond
	maxDeclines    = 60
)

// Options say what to check.
type Options struct {
	// Client has the endpoint of one node, a fixed key, the region and the DC key. Adapters, Transport
	// and PKey may be set too.
	Client   client.Config
	Size     int               // of the large objects in bytes; lowered to fit the memlock limit
	Gets     int               // small GETs for each transport and ordering
	Progress func(text string) // announces each step

	Cluster    *admin.Info // as it was before the check
	NodeReport func(ctx context.Context, node uint32) (admin.NodeReport, error)
}

// check is one run.
type check struct {
	opts   Options
	system fabric.System
	bucket *bucket
	large  []byte // the contents of largeKey
	report Report
}

// NotRun is the report of a check that could not start.
func NotRun(why error) *Report { return &Report{Rows: []Row{portsRow().ended("", why)}} }

// Run checks this host against one node. If ctx ends, it removes its bucket and returns early, and
// the report should be discarded.
func Run(ctx context.Context, opts Options) *Report {
	opts.Client.Timeout = requestTimeout
	c := &check{opts: opts, system: fabric.Live()}
	c.report.Endpoint = opts.Client.Endpoint
	c.report.Emulated = verbs.EmulatedSysfs()
	var ports scope
	links := c.findLinks(ctx, &ports)
	if len(links) > 0 && ctx.Err() == nil {
		c.withBucket(ctx, func() {
			c.checkLinks(ctx, links)
			c.checkShards(ctx)
		})
	}
	if err := ports.close(); err != nil {
		c.add(Row{Name: "close the ports"}, "", err)
	}
	saw, err := sleepStates(c.system.Root)
	c.add(Row{Name: "CPU sleep states"}, saw, err)
	return &c.report
}

// checkLinks runs the transfers on every link, and the other rows on the first of each transport.
func (c *check) checkLinks(ctx context.Context, links []link) {
	var first []link
	for _, k := range links {
		c.checkTransfers(ctx, k)
		if !slices.ContainsFunc(first, func(other link) bool { return other.dc == k.dc }) {
			first = append(first, k)
		}
	}
	for _, k := range first {
		c.checkOrdering(ctx, k)
	}
	// A node penalizes a sender's third bad key within a minute, which would reach other programs
	// with this access key on this host. So only one link sends bad keys, and only two.
	c.checkRevocation(ctx, first[0])
	c.checkStaleKey(ctx, first[0])
	for _, k := range first {
		c.checkEmptyWrite(ctx, k)
		c.checkSmallerMTU(ctx, k)
		c.checkClosedTarget(ctx, k)
		c.checkFirmware(ctx, k)
	}
	c.run(ctx, first[0].port.row("registration"), func(s *scope) (string, error) {
		return timeRegistration(s, first[0].port, c.opts.Size)
	})
}

// run adds a row with the result of attempt.
func (c *check) run(ctx context.Context, row Row, attempt func(*scope) (saw string, err error)) {
	if ctx.Err() != nil {
		return
	}
	c.opts.Progress("Checking " + row.Title() + ".")
	saw, err := patiently(ctx, attempt)
	c.add(row, saw, err)
}

// patiently repeats an attempt while the node declines it for a passing reason, such as overload.
func patiently(ctx context.Context, attempt func(*scope) (string, error)) (saw string, err error) {
	for range maxDeclines {
		var s scope
		saw, err = attempt(&s)
		if closeErr := s.close(); closeErr != nil {
			return saw, errors.Join(err, closeErr)
		}
		if !errors.Is(err, errBusy) || !retry.Pause(ctx, declinePause) {
			break
		}
	}
	return saw, err
}

func (c *check) add(row Row, saw string, err error) {
	row = row.ended(saw, err)
	row.Saw = strings.ReplaceAll(oerr.StripOps(row.Saw), "\n", "; ")
	for _, secret := range []string{c.opts.Client.SessionToken, c.opts.Client.SecretKey, c.opts.Client.AccessKey} {
		if secret != "" {
			row.Saw = strings.ReplaceAll(row.Saw, secret, "**redacted**")
		}
	}
	c.report.Rows = append(c.report.Rows, row)
}

// scope closes handles in the reverse order of their creation. They may have been closed before.
type scope struct{ handles []io.Closer }

func (s *scope) add(handle io.Closer) { s.handles = append(s.handles, handle) }

func (s *scope) close() error {
	var errs []error
	for _, handle := range slices.Backward(s.handles) {
		errs = append(errs, handle.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("release the adapter's resources: %w", err)
	}
	return nil
}

// rounded shortens a duration to about three digits.
func rounded(d time.Duration) time.Duration {
	unit := time.Microsecond
	for d >= 1000*unit {
		unit *= 10
	}
	return d.Round(unit)
}
