package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
)

// A row lists up to topLocks sites, each with at least minLockPercent of the node's time.
const (
	topLocks       = 4
	minLockPercent = 0.1
)

// coresRow is one run of BenchmarkCores.
type coresRow struct {
	sample
	profile                     string // the erasure profile
	cores, clientCores, streams int
	shared                      bool               // the client runs on the node's cores
	usedBytes                   int64              // of the drives, after PUTs
	locks                       map[string]float64 // seconds waited, by site
}

// percent returns seconds as a share of the time of the node's cores.
func (r *coresRow) percent(seconds float64) float64 {
	return 100 * seconds / (r.Seconds * float64(r.cores))
}

// writeCoresTable prints the rows, with their speed-up over the first, and then their top locks.
func writeCoresTable(w io.Writer, title string, rows []coresRow) {
	if len(rows) == 0 {
		return
	}
	first := rows[0]
	fmt.Fprintf(w, "\n%s at %s\n", title, first.profile)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(table, "cores\tstreams\tseconds\trequests/s\tMiB/s\tspeed-up over %d\tnode CPU\tCPU ms/request\tclient CPU\tlock wait\tdrives MiB\t\n", first.cores)
	var sites strings.Builder
	for _, r := range rows {
		var waited float64
		longest := func(a, b string) int { return cmp.Or(cmp.Compare(r.locks[b], r.locks[a]), cmp.Compare(a, b)) }
		for i, site := range slices.SortedFunc(maps.Keys(r.locks), longest) {
			waited += r.locks[site]
			if share := r.percent(r.locks[site]); i < topLocks && share >= minLockPercent {
				fmt.Fprintf(&sites, "%7d cores %7.1f %%  %s\n", r.cores, share, site)
			}
		}
		clientCores, used := fmt.Sprintf("of %d", r.clientCores), "-"
		if r.shared {
			clientCores = "shared"
		}
		if r.usedBytes > 0 {
			used = fmt.Sprint(r.usedBytes >> 20)
		}
		fmt.Fprintf(table, "%d\t%d\t%.1f\t%.1f\t%.0f\t%.2f\t%.2f\t%.3f\t%.2f %s\t%.1f %%\t%s\t\n", r.cores, r.streams, r.Seconds,
			r.rate(r.Ops), r.rate(r.Bytes)/(1<<20), r.rate(r.Ops)/first.rate(first.Ops), r.ServerCPU/r.Seconds,
			1000*r.ServerCPU/float64(r.Ops), r.ClientCPU/r.Seconds, clientCores, r.percent(waited), used)
	}
	_ = table.Flush() // as unchecked as the other prints
	fmt.Fprint(w, sites.String())
}

// lockWaits returns the seconds that the first node has waited for locks since its start, by site.
func (c *cluster) lockWaits(ctx context.Context) (map[string]float64, error) {
	text, err := c.adminGet(ctx, c.Nodes[0].Admin, "/debug/pprof/mutex", "debug=1")
	if err != nil {
		return nil, err
	}
	return parseMutexProfile(string(text))
}

// parseMutexProfile reads the text form of Go's mutex profile, which is already scaled by the
// sampling period. A record is a line "CYCLES COUNT @ ADDRESSES", and a line for each frame of the
// stack that released the lock. Its site is the first frame outside the locking code.
func parseMutexProfile(text string) (map[string]float64, error) {
	var perSecond, period float64
	if _, err := fmt.Sscanf(text, "--- mutex:\ncycles/second=%f\nsampling period=%f", &perSecond, &period); err != nil {
		return nil, fmt.Errorf("read the mutex profile: %w", err)
	}
	if period == 0 {
		return nil, errors.New("the node samples no locks; unset OBJ_MUTEX_PROFILE_FRACTION")
	}
	waits := map[string]float64{}
	var cycles float64 // of the current record, until its site is found
	var kind string
	for line := range strings.Lines(text) {
		switch fields := strings.Fields(line); {
		case len(fields) > 2 && fields[2] == "@":
			if _, err := fmt.Sscan(fields[0], &cycles); err != nil {
				return nil, fmt.Errorf("read the mutex profile: %w", err)
			}
			kind = " (lock in the Go runtime)" // the text omits the frames of such a lock
		case cycles == 0 || len(fields) < 4 || strings.HasPrefix(fields[2], "runtime.unlock"):
		case strings.HasPrefix(fields[2], "sync.") || strings.HasPrefix(fields[2], "internal/sync."):
			kind = ""
		default:
			function, _, _ := strings.Cut(fields[2], "+0x")
			waits[strings.TrimPrefix(function, "objstore/")+" "+path.Base(fields[len(fields)-1])+kind] += cycles / perSecond
			cycles = 0
		}
	}
	return waits, nil
}
