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

	"objstore/admin/watch"
	"objstore/client"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	progressInterval = 250 * time.Millisecond
	inlineBytes      = 8 << 10  // the client uploads this much by HTTP, because that is faster
	fileCostBytes    = 64 << 10 // about as many bytes move in the time that creating a file takes
	unregistered     = "memory could not be registered (see ulimit -l)"
)

// tally is an amount of work.
type tally struct{ files, bytes int64 }

func (t *tally) add(size int64) {
	t.files++
	t.bytes += size
}

// cost weighs files too, because a tree of tiny files takes long although it has few bytes.
func (t *tally) cost() float64 { return float64(t.files)*fileCostBytes + float64(t.bytes) }

// leftOut counts the paths that the user asked to leave out.
type leftOut struct{ excluded, links atomic.Int64 }

// report counts what a run has done. It is safe for concurrent use.
type report struct {
	began time.Time
	total atomic.Pointer[tally] // nil until all files are counted
	leftOut

	copied, unverified, skipped, failed              atomic.Int64 // files
	extended                                         atomic.Int64 // skipped files whose retention was extended
	unserved                                         atomic.Int64 // see maxUnserved
	plannedBytes, skippedBytes, rdmaBytes, httpBytes atomic.Int64
	whyHTTP                                          atomic.Pointer[string] // the first reason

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
	case "tls_required":
		return "a policy requires TLS, and RDMA is not encrypted (tls_required); to accept that, allow objstore:UseRDMA in the bucket policy"
	case "client_port":
		return "this host's RDMA port is down, or cannot connect to a node (client_port); check rdma link and the routes"
	}
	return "RDMA was declined: " + reason
}

func (r *report) noteHTTP(reason string) { r.whyHTTP.CompareAndSwap(nil, &reason) }

func (r *report) warn(name, problem string) {
	_ = r.print(r.errors, fmt.Sprintf("objstore: %s: %s\n", terminal.Quote(name), problem)) // the exit status tells too
}

// print writes a line in place of the meter.
func (r *report) print(to io.Writer, line string) error {
	r.screen.Lock()
	defer r.screen.Unlock()
	if r.meter != nil {
		r.meter.Close()
	}
	_, err := io.WriteString(to, line)
	return err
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

// progress gives no share until all files are counted. Its text leaves room for the ETA in 80 columns.
func (r *report) progress() (share float64, text string) {
	rdma, http := r.rdmaBytes.Load(), r.httpBytes.Load()
	done := tally{r.copied.Load() + r.skipped.Load() + r.failed.Load(), rdma + http + r.skippedBytes.Load() + r.plannedBytes.Load()}
	total := r.total.Load()
	if total == nil || total.files == 0 {
		return -1, files(done.files) + ", " + r.traffic()
	}
	text = fmt.Sprintf("%d/%s (%s)", done.files, files(total.files), humanize.IBytes(uint64(total.bytes)))
	if rdma > http {
		text += ", " + r.rate() + " by RDMA"
	} else if http > 0 {
		text += ", " + r.rate() + " by HTTP"
	}
	return done.cost() / total.cost(), text
}

func (r *report) rate() string {
	moved := r.rdmaBytes.Load() + r.httpBytes.Load()
	return humanize.IBytes(uint64(float64(moved)/time.Since(r.began).Seconds())) + "/s"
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
	return strings.Join(amounts, " and ") + ", " + r.rate()
}

// notCopied returns a line for each reason why files needed no copy.
func (r *report) notCopied() (lines string) {
	if n := r.skipped.Load(); n > 0 {
		lines += fmt.Sprintf("Skipped %s with equal contents.\n", files(n))
	}
	if n := r.extended.Load(); n > 0 {
		lines += fmt.Sprintf("Extended the retention of %s to the bucket's default.\n", files(n))
	}
	if n := r.excluded.Load(); n > 0 {
		lines += fmt.Sprintf("Left out %s because of --exclude.\n", plural.Count(int(n), "path"))
	}
	if n := r.links.Load(); n > 0 {
		lines += fmt.Sprintf("Left out %s because of --no-follow-symlinks.\n", plural.Count(int(n), "symbolic link"))
	}
	return lines
}

func (r *report) planSummary() string {
	size := humanize.IBytes(uint64(r.plannedBytes.Load()))
	return fmt.Sprintf("Would copy %s, %s. Nothing was changed.\n", files(r.copied.Load()), size) + r.notCopied()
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
	text += r.notCopied()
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
