package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"objstore/internal/config"
	"objstore/internal/loadgen"
	"objstore/internal/parse"
)

// The stores that a run can measure.
const (
	storeOurs     = "objstore"
	storeBaseline = "baseline"
	storePeer     = "MinIO"
)

const (
	smallSize   = 4 << 10   // bytes; of head, delete
	readSet     = 512 << 20 // bytes of the objects that gets read
	deleteKeys  = 20_000    // enough for 4 s
	bucket      = "bench"
	opColdGet   = "get-cold"
	presetLarge = "large"
)

// layout is the shape of a cluster and how clients reach it. Four drives in total use 2+2 erasure coding, and one drive uses none.
type layout struct {
	Nodes  int `json:"nodes"`
	Drives int `json:"drives_per_node"`
	// Gateways is the number of nodes that clients connect to. Each connection stays with one of them.
	Gateways int `json:"gateways"`
}

// layouts returns the values of -layouts.
func layouts() map[string]layout {
	return map[string]layout{
		"4x1":             {benchNodes, 1, benchNodes},
		"4x1-one-gateway": {benchNodes, 1, 1},
		"1x4":             {1, 4, 1},
		"1x1":             {1, 1, 1},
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
}

func (w workload) isGet() bool   { return w.Op == "get" || w.Op == opColdGet }
func (w workload) hasBody() bool { return w.Op == "put" || w.isGet() }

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
	}
	return s
}

// cell is one workload on one store, with the results of its runs.
type cell struct {
	workload
	runs []sample
}

// session is the cells that run on one cluster. Each round starts the cluster anew and removes it afterwards, so that
// the background work of one store never runs while another is measured.
type session struct {
	store string
	tls   string // OBJ_SHARD_TLS; "off" for the peer
	cells []*cell
}

// groups returns the workloads, grouped by the cluster and the objects that they share.
func (o *options) groups() [][]workload {
	if o.preset == presetLarge {
		four := layouts()["4x1"]
		return [][]workload{
			combine(four, 64<<20, []string{"put"}, []int{8, 1}),
			slices.Concat(
				combine(four, 64<<20, []string{"get"}, []int{8, 1}),
				combine(layouts()["4x1-one-gateway"], 64<<20, []string{"get"}, []int{8}),
				combine(four, 64<<20, []string{opColdGet}, []int{8, 1}),
			),
			combine(four, 1<<20, []string{"put"}, []int{8}),
			combine(layouts()["1x1"], 64<<20, []string{"get", opColdGet}, []int{8}),
		}
	}
	var groups [][]workload
	add := func(l layout, size int64, conc []int, ops ...string) {
		ops = slices.DeleteFunc(ops, func(op string) bool { return !slices.Contains(o.ops, op) })
		if len(ops) > 0 {
			groups = append(groups, combine(l, size, ops, conc))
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
	for _, group := range o.groups() {
		var sessions []*session
		add := func(store, tls string) {
			s := &session{store: store, tls: tls}
			for _, w := range group {
				s.cells = append(s.cells, &cell{workload: w})
			}
			sessions = append(sessions, s)
		}
		modes := o.tls
		if group[0].Nodes == 1 {
			modes = []string{"off"} // a single node sends no shards
		}
		for _, tls := range modes {
			add(storeOurs, tls)
			if o.baseline != "" {
				add(storeBaseline, tls)
			}
		}
		if o.peer != "" {
			add(storePeer, "off")
		}
		plan = append(plan, sessions)
	}
	return plan
}

// load returns the configuration of one run. It keeps its objects, because removing them would leave garbage to collect
// during the next run.
func (w workload) load(o *options, c *cluster) loadgen.Config {
	l := loadgen.Config{AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region, Bucket: bucket, Op: w.Op, Size: w.Size,
		Concurrency: w.Concurrency, Duration: o.duration, Prefix: fmt.Sprintf("%s-%d/", w.Op, w.Concurrency), Keep: true}
	for _, n := range c.Nodes[:w.Gateways] {
		l.Endpoints = append(l.Endpoints, n.S3)
	}
	switch w.Op {
	case "get", opColdGet, "head":
		l.Prefix, l.NoPrepare = "read/", true
		l.Objects = int(max(16, min(1000, readSet/max(1, w.Size))))
		if w.Op == opColdGet {
			l.Op, l.Once = "get", true
		}
	case "list":
		l.Prefix, l.Objects, l.NoPrepare = "list/", o.listKeys, true
	case "delete":
		l.Objects = deleteKeys
	}
	return l
}
