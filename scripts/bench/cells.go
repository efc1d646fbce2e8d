package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/loadgen"
)

// The stores that a run can measure.
const (
	storeOurs     = "objstore"
	storeBaseline = "baseline"
	storePeer     = "MinIO"
	storePlain    = "unencrypted" // objstore, with the same requests but without encryption at rest
)

const (
	smallSize  = 4 << 10   // bytes; of head, delete
	readSet    = 512 << 20 // bytes of the objects that gets read
	deleteRate = 5000      // keys prepared for each second of a run
	bucket     = "bench"
	opColdGet  = "get-cold"
	wideNodes  = 12
)

// layout is the shape of a cluster and how clients reach it. Four drives in total use 2+2 erasure coding, seven use 4+2,
// twelve use 8+4, and one uses none.
type layout struct {
	Nodes  int `json:"nodes"`
	Drives int `json:"drives_per_node"`
	// Gateways is the number of nodes that clients connect to. Each connection stays with one of them.
	Gateways int `json:"gateways"`
}

// layouts returns the values of -layouts.
func layouts() map[string]layout {
	return map[string]layout{
		"4x1":              {benchNodes, 1, benchNodes},
		"4x1-one-gateway":  {benchNodes, 1, 1},
		"7x1":              {rebuildNodes, 1, rebuildNodes},
		"12x1":             {wideNodes, 1, wideNodes},
		"12x1-one-gateway": {wideNodes, 1, 1},
		"1x4":              {1, 4, 1},
		"1x1":              {1, 1, 1},
	}
}

func parseLayout(s string) (layout, error) {
	name, err := parse.Choice(slices.Sorted(maps.Keys(layouts()))...)(s)
	return layouts()[name], err
}

func (l layout) name() string {
	for name, known := range layouts() {
		if known == l {
			return name
		}
	}
	return ""
}

// workload is the load of one table row.
type workload struct {
	Op          string `json:"op"`
	Size        int64  `json:"size"`
	Concurrency int    `json:"concurrency"`
	layout
	security
}

// security is how requests and shards are protected.
type security struct {
	Unsigned bool   `json:"unsigned,omitempty"` // PUTs do not sign their payload
	HTTPS    bool   `json:"https,omitempty"`    // the peer then also uses TLS between its nodes
	SSE      string `json:"sse,omitempty"`      // the kind of encryption at rest
	Checksum bool   `json:"checksum,omitempty"` // GETs ask for the checksum
	onlyTLS  string // if set, the one value of OBJ_SHARD_TLS to measure, instead of -tls
}

// parseSSE accepts any case, and returns the spelling of S3.
func parseSSE(s string) (string, error) {
	name, err := parse.Choice("aes256", "aws:kms")(s)
	return strings.Replace(name, "aes", "AES", 1), err
}

func (s security) apply(group []workload) []workload {
	for i := range group {
		group[i].security = s
	}
	return group
}

// requests names the kind of requests, such as "http-signed".
func (s security) requests() string {
	scheme, payload := "http", "signed"
	if s.HTTPS {
		scheme = "https"
	}
	if s.Unsigned {
		payload = "unsigned"
	}
	if s.SSE != "" {
		payload += "-" + s.SSE
	}
	if s.Checksum {
		payload += "-checksum"
	}
	return scheme + "-" + payload
}

func (w workload) isGet() bool   { return w.Op == "get" || w.Op == opColdGet }
func (w workload) hasBody() bool { return w.Op == "put" || w.Op == opRebuild || w.isGet() }

// title returns a name such as "GET 64 MiB × 8, cold".
func (w workload) title() string {
	s := strings.ToUpper(strings.TrimSuffix(w.Op, "-cold"))
	if w.hasBody() {
		size := config.FormatSize(w.Size)
		unit := strings.TrimLeft(size, "0123456789")
		s += strings.TrimRight(" "+strings.TrimSuffix(size, unit)+" "+unit, " ")
	}
	s += fmt.Sprintf(" × %d", w.Concurrency)
	switch w.Op {
	case "get":
		s += ", warm"
	case opColdGet:
		s += ", cold"
	}
	switch w.name() {
	case "4x1-one-gateway":
		s += ", one gateway"
	case "1x4":
		s += ", one node with 4 drives"
	case "1x1":
		s += ", one node with 1 drive"
	case "7x1":
		s += ", 4+2"
	case "12x1":
		s += ", 8+4"
	case "12x1-one-gateway":
		s += ", 8+4, one gateway"
	}
	if w.Unsigned && w.Op == "put" {
		s += ", unsigned"
	}
	if w.HTTPS {
		s += ", HTTPS"
	}
	if w.SSE != "" {
		s += ", SSE " + w.SSE
	}
	if w.Checksum {
		s += ", with checksum"
	}
	return s
}

// cell is one workload on one store, with the results of its runs.
type cell struct {
	workload
	runs []sample
}

// session is the cells that run on one cluster. Without -reuse, each round starts the cluster anew and removes it
// afterwards, so that the background work of one store never runs while another is measured.
type session struct {
	store string
	tls   string // OBJ_SHARD_TLS; for the peer, "on" only with HTTPS
	cells []*cell
}

// groups returns the workloads, grouped by the cluster and the objects that they share.
func (o *options) groups() [][]workload {
	groups := o.presetGroups()
	if groups != nil {
		return groups
	}
	add := func(l layout, size int64, conc []int, ops ...string) {
		ops = slices.DeleteFunc(ops, func(op string) bool { return !slices.Contains(o.ops, op) })
		if len(ops) > 0 {
			groups = append(groups, o.security.apply(combine(l, size, ops, conc)))
		}
	}
	for _, l := range o.layouts {
		for _, size := range o.sizes {
			add(l, size, o.conc, "put")
		}
		for _, size := range o.sizes {
			add(l, size, o.conc, "get", opColdGet) // warm first: a cold run empties the page cache
		}
		add(l, smallSize, []int{8}, "head", "delete")
		add(l, 0, []int{8}, "list")
	}
	return groups
}

func combine(l layout, size int64, ops []string, conc []int) []workload {
	var group []workload
	for _, op := range ops {
		for _, n := range conc {
			group = append(group, workload{Op: op, Size: size, Concurrency: n, layout: l})
		}
	}
	return group
}

// plan returns, for each group of workloads, the sessions that are compared with each other.
func (o *options) plan() [][]*session {
	var plan [][]*session
	groups := o.groups()
	if o.reuse {
		groups = mergeGroups(groups)
	}
	for _, group := range groups {
		var sessions []*session
		add := func(store, tls string) {
			s := &session{store: store, tls: tls}
			for _, w := range group {
				s.cells = append(s.cells, &cell{workload: w})
			}
			sessions = append(sessions, s)
		}
		modes := o.tls
		if only := group[0].onlyTLS; only != "" {
			modes = []string{only}
		}
		if group[0].Nodes == 1 {
			modes = []string{"off"} // a single node sends no shards
		}
		for _, tls := range modes {
			add(storeOurs, tls)
			if o.preset == presetEncryption {
				add(storePlain, tls)
			}
			if o.baseline != "" {
				add(storeBaseline, tls)
			}
		}
		if o.peer != "" && group[0].HTTPS {
			add(storePeer, "on")
		} else if o.peer != "" {
			add(storePeer, "off")
		}
		plan = append(plan, sessions)
	}
	return plan
}

// load returns the configuration of one run. It keeps its objects, because removing them would leave garbage to collect
// during the next run.
func (w workload) load(o *options, store string, c *cluster, run int) loadgen.Config {
	if store == storePlain {
		w.SSE = ""
	}
	l := loadgen.Config{AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region, Bucket: bucket, Op: w.Op, Size: w.Size,
		Concurrency: w.Concurrency, Duration: o.duration, Prefix: fmt.Sprintf("%s%s-%d-%d-%d-%d/", w.Op, w.SSE, w.Size, w.Concurrency, w.Gateways, run),
		Keep: true, Unsigned: w.Unsigned, RootCAs: c.roots, Encryption: w.SSE, ChecksumMode: w.Checksum}
	for _, n := range c.Nodes[:w.Gateways] {
		l.Endpoints = append(l.Endpoints, n.S3)
	}
	switch w.Op {
	case "get", opColdGet, "head":
		l.Prefix, l.NoPrepare = fmt.Sprintf("read%s-%d/", w.SSE, w.Size), true
		l.Objects = int(max(16, min(1000, readSet/max(1, w.Size))))
		if o.readSet > 0 {
			l.Objects = int(max(1, min(1000, o.readSet/max(1, w.Size))))
		}
		if o.preset == presetEncryption && w.Size == smallSize {
			l.Objects = 1 // the cheapest GET, of which encryption has the largest share
		}
		if w.Op == opColdGet {
			l.Op, l.Once = "get", true
		}
	case "list":
		l.Prefix, l.Objects, l.NoPrepare = "list/", o.listKeys, true
	case "delete":
		l.Objects = max(1, int(deleteRate*o.duration.Seconds()))
	}
	return l
}
