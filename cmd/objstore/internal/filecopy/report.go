package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/client"
	"objstore/cmd/objstore/internal/watch"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	progressInterval = 250 * time.Millisecond
	inlineBytes      = 8 << 10 // the client uploads this much by HTTP, because that is faster
	unregistered     = "memory could not be registered (see ulimit -l)"
)

// report counts what a run has done. It is safe for concurrent use.
type report struct {
	began  time.Time
	walked atomic.Bool // foundBytes is final

	copied, unverified, skipped, failed            atomic.Int64 // files
	unserved                                       atomic.Int64 // see maxUnserved
	foundBytes, skippedBytes, rdmaBytes, httpBytes atomic.Int64
	whyHTTP                                        atomic.Pointer[string] // the first reason

	screen sync.Mutex // orders the writes to these two
	errors io.Writer
	meter  *watch.Meter
}

func newReport(o Options) *report {
	return &report{began: time.Now(), errors: o.Errors, meter: o.Meter}
}

func (r *report) count(result outcome, size int64) {
	r.unserved.Store(0)
	if result == skipped {
		r.skipped.Add(1)
		r.skippedBytes.Add(size)
		return
	}
	r.copied.Add(1)
	if result == unverified {
		r.unverified.Add(1)
	}
}

func (r *report) moved(res client.Result) {
	if res.RDMA {
		r.rdmaBytes.Add(res.Bytes)
		return
	}
	r.httpBytes.Add(res.Bytes)
	if res.Declined != "" {
		r.noteHTTP(explainDecline(res.Declined))
	} else if res.Bytes > inlineBytes {
		r.noteHTTP(unregistered + ", or an endpoint is not objstore")
	}
}

// explainDecline adds the cause to a reason whose name does not tell it.
func explainDecline(reason string) string {
	switch reason {
	case "other":
		return "the node's adapter reported an error (other); on the node, read objstore's log and dmesg"
	case "not_delivered":
		return "data that a node wrote by RDMA did not arrive (not_delivered); " +
			"check both adapters, and run objstore pfc-check"
	case "client_port":
		return "this host's RDMA port is down, or cannot connect to a node (client_port); check rdma link and the routes"
	}
	return "RDMA was declined: " + reason
}

func (r *report) noteHTTP(reason string) { r.whyHTTP.CompareAndSwap(nil, &reason) }

func (r *report) warn(name, problem string) {
	r.screen.Lock()
	defer r.screen.Unlock()
	if r.meter != nil {
		r.meter.Close()
	}
	fmt.Fprintf(r.errors, "objstore: %s: %s\n", terminal.Quote(name), problem)
}

// describe returns an error as one line, without the names of the client's functions.
func describe(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok {
		err = e
	}
	return terminal.Line(oerr.Message(err))
}

// describeAll returns the causes that an error joins as one line.
func describeAll(err error) string {
	return terminal.Line(strings.ReplaceAll(oerr.Message(err), "\n", "; "))
}

// showProgress updates the meter until stop is called.
func (r *report) showProgress() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	if r.meter != nil {
		running.Go(func() {
			defer r.meter.Close()
			for retry.Pause(ctx, progressInterval) {
				r.screen.Lock()
				r.meter.Text(r.progress())
				r.screen.Unlock()
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// progress gives no share until the walk has found all files.
func (r *report) progress() (share float64, text string) {
	share = -1
	if total := r.foundBytes.Load(); r.walked.Load() && total > 0 {
		share = float64(r.rdmaBytes.Load()+r.httpBytes.Load()+r.skippedBytes.Load()) / float64(total)
	}
	return share, files(r.copied.Load()+r.skipped.Load()) + ", " + r.traffic()
}

func files(n int64) string { return plural.Count(int(n), "file") }

func (r *report) traffic() string {
	rdma, http := uint64(r.rdmaBytes.Load()), uint64(r.httpBytes.Load())
	var amounts []string
	if rdma > 0 {
		amounts = append(amounts, humanize.IBytes(rdma)+" by RDMA")
	}
	if http > 0 {
		amounts = append(amounts, humanize.IBytes(http)+" by HTTP")
	}
	if len(amounts) == 0 {
		return "no data moved"
	}
	rate := float64(rdma+http) / time.Since(r.began).Seconds()
	return strings.Join(amounts, " and ") + ", " + humanize.IBytes(uint64(rate)) + "/s"
}

// summary prefers whyHTTP, if that is set, to the reason of a single transfer.
func (r *report) summary(nodes []client.NodeStatus, whyHTTP string, warning error) string {
	used, failures := 0, ""
	for _, n := range nodes {
		if n.Requests > n.Failures {
			used++
		}
		if n.Failures > 0 {
			failures += fmt.Sprintf("%s failed at %s.\n", plural.Count(int(n.Failures), "request"), n.Endpoint)
		}
	}
	text := fmt.Sprintf("Copied %s in %s through %s: %s.\n", files(r.copied.Load()),
		time.Since(r.began).Round(10*time.Millisecond), plural.Count(used, "node"), r.traffic())
	if n := r.skipped.Load(); n > 0 {
		text += fmt.Sprintf("Skipped %s with equal contents.\n", files(n))
	}
	if n := r.unverified.Load(); n > 0 {
		text += fmt.Sprintf("The store has no checksum for %s, so only the size was verified.\n", files(n))
	}
	if first := r.whyHTTP.Load(); first != nil && whyHTTP == "" {
		whyHTTP = *first
	}
	if whyHTTP != "" && r.httpBytes.Load() > 0 {
		text += "Reason for HTTP: " + terminal.Line(whyHTTP) + "\n"
	}
	if warning != nil {
		text += "Warning: " + terminal.Line(warning.Error()) + "\n"
	}
	return text + failures
}
