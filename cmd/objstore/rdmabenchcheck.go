package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/pflag"

	"objstore/client"
	"objstore/client/bench"
	"objstore/cmd/objstore/internal/estimate"
	"objstore/internal/config"
)

const (
	exitBelowEstimate = 4
	enoughOfEstimate  = 0.8 // a lower share of the estimate falls short
	enoughPlaced      = 0.9 // share of a first read's bytes
)

// rdmaBenchReport is the output of rdma-bench.
type rdmaBenchReport struct {
	bench.Report
	Estimates []rateCheck `json:"estimates,omitempty"` // with --expect, one for each row
	Advice    []string    `json:"advice,omitempty"`
}

// rateCheck compares one row with its estimate. Rates are those of this host.
type rateCheck struct {
	Measured float64            `json:"measured_gb_per_s"`
	Expected float64            `json:"expected_gb_per_s"`
	Limit    string             `json:"limit"` // the lowest of Limits
	Limits   map[string]float64 `json:"limits_gb_per_s"`
	Short    bool               `json:"short"`
}

func (o *rdmaBenchOptions) expects() bool { return o.hardware.Nodes > 0 }

// applyExpect sets what --expect implies.
func (o *rdmaBenchOptions) applyExpect(flags *pflag.FlagSet) error {
	if !o.expects() {
		return nil
	}
	for _, name := range []string{"op", "via", "duration", "rounds"} {
		if flags.Changed(name) {
			return usage(fmt.Errorf("--expect writes --count objects over RDMA and reads each once; remove --%s", name))
		}
	}
	o.cfg.Op = bench.PutGet
	o.cfg.Via = []string{bench.RDMA}
	o.cfg.Rounds = 1
	if !flags.Changed("sizes") {
		o.cfg.Sizes = []int64{64 << 20}
	}
	if !flags.Changed("count") {
		o.cfg.Count = 1024
	}
	if !flags.Changed("concurrency") {
		o.cfg.Concurrency = 64
	}
	if o.hardware.Clients > 1 {
		o.cfg.Align = time.Minute
	}
	return nil
}

// compare fills in the estimates and the advice.
func (r *rdmaBenchReport) compare(h estimate.Hardware, fastETag bool) {
	gbps := 0.0
	var idle []string
	for _, rail := range r.Rails {
		if rail.Bytes > 0 {
			gbps += float64(rail.Mbps) / 1000
		} else {
			name, _, _ := strings.Cut(rail.Adapter, ",")
			idle = append(idle, name)
		}
	}
	if len(idle) > 0 {
		r.advise("The estimate leaves out %s, which carried nothing. If such a port should reach the nodes, check its address and routes.",
			strings.Join(idle, ", "))
	}
	if len(r.Nodes) < int(h.Nodes) {
		r.advise("Requests went to %d of %g nodes. List all in --endpoint, or use --all-addresses.", len(r.Nodes), h.Nodes)
	}
	for _, row := range r.Rows {
		path := estimate.Put
		switch {
		case row.Op == bench.Get && r.Transport == client.TransportDC.String():
			path = estimate.DirectGet
		case row.Op == bench.Get:
			path = estimate.GatewayGet
		case fastETag:
			path = estimate.FastPut
		}
		limits := h.Limits(path, gbps, r.Concurrency)
		c := rateCheck{Measured: row.MiBPerS * (1 << 20) / 1e9, Expected: limits[0].GBPerS, Limit: limits[0].Name, Limits: map[string]float64{}}
		for _, l := range limits {
			c.Limits[l.Name] = l.GBPerS
		}
		c.Short = c.Measured < enoughOfEstimate*c.Expected
		r.Estimates = append(r.Estimates, c)
		if path == estimate.DirectGet && h.Nodes > 1 && float64(row.PlacedBytes) < enoughPlaced*float64(row.Bytes) {
			r.advise("GETs passed through the gateways, for which the estimate is %.3g GB/s. Direct placement needs large, unencrypted objects, "+
				"OBJ_S3_RDMA_DIRECT=auto or on, no proxy, and healthy nodes that have enough memlock and all reach this host.",
				h.Limits(estimate.GatewayGet, gbps, 0)[0].GBPerS)
		}
		if c.Short { // the estimate may be wrong about which limit is the lowest
			for _, l := range limits {
				r.advise("%s: %s", l.Name, adviceFor(l.Name))
			}
		}
	}
}

func (r *rdmaBenchReport) advise(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.Advice, text) {
		r.Advice = append(r.Advice, text)
	}
}

func adviceFor(limit string) string {
	return map[string]string{
		estimate.NodePorts:   "run objstore pfc-check on the nodes, and check in objstore admin info that they exchange shards over RDMA.",
		estimate.Drives:      "watch iostat -x on the nodes, and look for slow drives and rebuilds in objstore admin info.",
		estimate.Cores:       "watch the nodes' CPU load. For PUTs, try --fast-etag.",
		estimate.ClientPorts: "run objstore pfc-check here, watch this host's CPU load, and try a higher --concurrency without --verify.",
		estimate.MD5:         "one core hashes each upload, so raise --concurrency or use --fast-etag.",
	}[limit]
}

// shortfall returns an error if a rate is well below its estimate.
func (r *rdmaBenchReport) shortfall() error {
	var errs []error
	for i, c := range r.Estimates {
		if c.Short {
			errs = append(errs, fmt.Errorf("%s reached %.3g GB/s of an estimated %.3g", strings.ToUpper(r.Rows[i].Op), c.Measured, c.Expected))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return &exitError{exitBelowEstimate, errors.Join(errs...)}
}

func (r *rdmaBenchReport) writeEstimates(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "OP\tSIZE\tSTART (UTC)\tSECONDS\tMEASURED GB/S\tESTIMATED GB/S\tLIMITED BY\tOVER RDMA\tPLACED DIRECTLY\tRESULT")
	for i, c := range r.Estimates {
		row, result := &r.Rows[i], "ok"
		if !row.AsAsked() {
			result = "failed"
		} else if c.Short {
			result = "short"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%.1f\t%.3g\t%.3g\t%s\t%d %%\t%d %%\t%s\n", row.Op, config.FormatSize(row.Size), row.Start.Format(time.TimeOnly),
			row.DurationS, c.Measured, c.Expected, c.Limit, 100*row.RDMABytes/max(row.Bytes, 1), 100*row.PlacedBytes/max(row.Bytes, 1), result)
	}
	if len(r.Advice) > 0 {
		fmt.Fprintf(w, "\nWhat to check:\n- %s\n", strings.Join(r.Advice, "\n- "))
	}
	return w.Flush()
}

// writeRails lists the ports of a host that has several, or whose only one is failing.
func writeRails(out io.Writer, rails []client.RailStatus) {
	if len(rails) == 1 && !rails[0].Avoided {
		return
	}
	for _, rail := range rails {
		fmt.Fprintf(out, "%s, %g Gb/s: carried %d MiB", rail.Adapter, float64(rail.Mbps)/1000, rail.Bytes>>20)
		if rail.Failures > 0 {
			fmt.Fprintf(out, "; failures: %d, the last: %s", rail.Failures, rail.LastError)
		} else if rail.LastError != "" {
			fmt.Fprintf(out, "; %s", rail.LastError)
		}
		fmt.Fprintln(out)
	}
}
