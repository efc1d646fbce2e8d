// Package estimate computes the rate that a cluster should reach for large objects over RDMA.
//
// Ports, drives and cores each set a limit, and the lowest one applies. docs/internals/estimates.md
// derives the formulas. None of them has been compared with RDMA hardware. The package has no state.
package estimate

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"objstore/erasure"
	"objstore/internal/base/parse"
)

// Example is a description that Parse accepts.
const Example = "nodes=12,gbps=400,drives=8,read=6,write=3,cores=64"

// Hardware describes a cluster of equal nodes.
type Hardware struct {
	Nodes, Clients float64 // hosts
	Gbps           float64 // of all ports of one node, in Gbit/s
	Drives, Cores  float64 // of one node
	Read, Write    float64 // of one drive, in GB/s
	K, M           float64 // data and parity shards
}

// Parse reads NAME=NUMBER pairs, separated by commas. clients, k and m are optional.
func Parse(text string) (Hardware, error) {
	const unset = -1
	h := Hardware{unset, 1, unset, unset, unset, unset, unset, unset, unset}
	type field struct {
		name, meaning string
		value         *float64
		least, most   float64
	}
	fields := []field{
		{"nodes", "the number of nodes", &h.Nodes, 1, 255},
		{"gbps", "the Gbit/s of all ports of a node", &h.Gbps, 0.000001, 10_000},
		{"drives", "the drives of a node", &h.Drives, 1, 1000},
		{"read", "the GB/s that a drive reads", &h.Read, 0.001, 100},
		{"write", "the GB/s that a drive writes", &h.Write, 0.001, 100},
		{"cores", "the cores of a node", &h.Cores, 1, 10_000},
		{"clients", "the number of client hosts", &h.Clients, 1, 100_000},
		{"k", "the data shards", &h.K, 1, erasure.MaxShards},
		{"m", "the parity shards", &h.M, 0, erasure.MaxShards},
	}
	for pair := range strings.SplitSeq(text, ",") {
		name, number, _ := strings.Cut(pair, "=")
		i := slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.name, parse.Trim(name)) })
		if i < 0 {
			return Hardware{}, fmt.Errorf("unknown name %q; use a list such as %s, and optionally clients, k and m", name, Example)
		}
		f := fields[i]
		value, err := strconv.ParseFloat(parse.Trim(number), 64)
		if inRange := value >= f.least && value <= f.most; err != nil || !inRange {
			return Hardware{}, fmt.Errorf("invalid value %q; give %s as a number from %g to %g", pair, f.meaning, f.least, f.most)
		}
		*f.value = value
	}
	if h.K == unset && h.M == unset {
		domains := h.Nodes
		if domains == 1 {
			domains = h.Drives
		}
		p := erasure.DefaultProfile(int(domains))
		h.K, h.M = float64(p.K), float64(p.M)
	}
	for _, f := range fields {
		if *f.value == unset {
			return Hardware{}, fmt.Errorf("%s is missing; add %[1]s=NUMBER for %s", f.name, f.meaning)
		}
	}
	return h, nil
}

// Path is a kind of transfer.
type Path int

// The paths.
const (
	DirectGet Path = iota
	GatewayGet
	Put
	FastPut // without MD5
)

// The names of limits.
const (
	NodePorts   = "node ports"
	Drives      = "drives"
	Cores       = "cores"
	ClientPorts = "client ports"
	MD5         = "MD5"
)

const (
	nodePortShare   = 0.8 // of the line rate; requests do not spread evenly
	clientPortShare = 0.9
	gbPerGiB        = (1 << 30) / 1e9

	// CPU seconds of all nodes for each GiB, with a margin over the rows for 8+4 in docs/performance.md.
	getCPU     = 1.3
	putCPU     = 4.6
	fastPutCPU = 2.7
)

// Limit is the rate that one resource allows one client host.
type Limit struct {
	Name   string
	GBPerS float64
}

// Limits returns the limits for one of h.Clients equal hosts, the lowest first. The host has ports of
// clientGbps Gbit/s in all, and that many concurrent requests. Either is 0 if it is unknown.
func (h Hardware) Limits(path Path, clientGbps float64, requests int) []Limit {
	remote, stored := (h.Nodes-1)/h.Nodes, (h.K+h.M)/h.K
	crossings := 1.0
	drive := h.Read
	cpu := getCPU
	switch path {
	case GatewayGet:
		crossings = 1 + remote
	case Put:
		crossings = 1 + stored*remote
		drive = h.Write / stored
		cpu = putCPU
	case FastPut:
		crossings = 1 + stored*remote
		drive = h.Write / stored
		cpu = fastPutCPU
	}
	nodes := h.Nodes / h.Clients
	limits := []Limit{
		{NodePorts, nodes * nodePortShare * h.Gbps / 8 / crossings},
		{Drives, nodes * h.Drives * drive},
		{Cores, nodes * h.Cores / cpu * gbPerGiB},
	}
	if clientGbps > 0 {
		limits = append(limits, Limit{ClientPorts, clientPortShare * clientGbps / 8})
	}
	if path == Put && requests > 0 { // one body's MD5 cannot use a second core
		limits = append(limits, Limit{MD5, float64(requests) / (putCPU - fastPutCPU) * gbPerGiB})
	}
	slices.SortStableFunc(limits, func(a, b Limit) int { return cmp.Compare(a.GBPerS, b.GBPerS) })
	return limits
}
