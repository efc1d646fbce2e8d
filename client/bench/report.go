package bench

import (
	"time"

	"objstore/client"
)

// Report is what was measured.
type Report struct {
	Adapter     string `json:"adapter"` // of this host; "" where none was used
	Endpoints   int    `json:"endpoints"`
	Op          string `json:"op"`
	Concurrency int    `json:"concurrency"`
	Rounds      int    `json:"rounds"`
	Verified    bool   `json:"verified"` // every byte was compared
	Rows        []Row  `json:"rows"`

	ClassWarning string `json:"class_warning,omitempty"` // see client.Client.ClassWarning

	Nodes []client.NodeStatus `json:"nodes"`           // over the whole run, including preparation
	Rails []client.RailStatus `json:"rails,omitempty"` // likewise

	Transport string `json:"transport,omitempty"` // DC or RC

	TransportWarning string `json:"transport_warning,omitempty"` // see client.Client.TransportWarning
}

// Row is one size and way. Rates are over the time of its slices.
type Row struct {
	Size       int64            `json:"size"` // bytes of each body
	Via        string           `json:"via"`  // what was asked for: rdma or http
	Ops        int64            `json:"ops"`
	Bytes      int64            `json:"bytes"` // of bodies
	Errors     int64            `json:"errors"`
	RDMABytes  int64            `json:"rdma_bytes"`         // that RDMA carried, as the server's replies say
	HTTPBytes  int64            `json:"http_bytes"`         // that HTTP carried
	Declined   map[string]int64 `json:"declined,omitempty"` // requests that asked for RDMA in vain, by reason
	DurationS  float64          `json:"duration_s"`
	OpsPerS    float64          `json:"ops_per_s"`
	MiBPerS    float64          `json:"mib_per_s"`
	P50MS      float64          `json:"p50_ms"`
	P99MS      float64          `json:"p99_ms"`
	ClientCPUS float64          `json:"client_cpu_s_per_gib"` // of this process, making and checking bodies included
	FirstError string           `json:"first_error,omitempty"`

	Op          string    `json:"op"`           // put or get
	Start       time.Time `json:"start"`        // of the first slice
	PlacedBytes int64     `json:"placed_bytes"` // see client.Result.Placed
}

// AsAsked reports whether everything succeeded and went the way it was asked for.
func (r *Row) AsAsked() bool {
	other := r.RDMABytes
	if r.Via == RDMA {
		other = r.HTTPBytes
	}
	return r.Errors == 0 && other == 0 && r.Ops > 0
}

func (c *cell) row() Row {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := &c.mu
	r := Row{Size: c.size, Via: c.via, Ops: m.ops, Bytes: m.bytes, Errors: m.errors, RDMABytes: m.rdma, HTTPBytes: m.bytes - m.rdma, Declined: m.declined,
		Op: c.op, Start: c.start.UTC(), PlacedBytes: m.placed,
		DurationS: c.spent.Seconds(), P50MS: ms(m.hist.Quantile(0.5)), P99MS: ms(m.hist.Quantile(0.99))}
	if s := c.spent.Seconds(); s > 0 {
		r.OpsPerS = float64(m.ops) / s
		r.MiBPerS = float64(m.bytes) / (1 << 20) / s
	}
	if m.bytes > 0 {
		r.ClientCPUS = c.cpu.Seconds() / (float64(m.bytes) / (1 << 30))
	}
	if m.first != nil {
		r.FirstError = m.first.Error()
	}
	return r
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
