package admin

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// S3RDMAPort is one adapter port that serves S3 over RDMA.
type S3RDMAPort struct {
	Name       string `json:"name"` // device:port
	Address    string `json:"address"`
	MTUBytes   int    `json:"rdma_mtu_bytes"` // clients with DC need the same
	Firmware   string `json:"firmware,omitempty"`
	Up         bool   `json:"up"`
	Reason     string `json:"reason,omitempty"` // of not being up
	Soft       bool   `json:"soft,omitempty"`   // emulated
	Initiators int    `json:"initiators"`       // 0: the adapter has no DC, and serves connections only
	Free       int    `json:"free"`             // initiators

	Connections int `json:"connections"` // that clients have made

	DeviceFailures int64 `json:"device_failures"` // times that the device reported a fatal error, or was lost, and was closed
	Reopened       int64 `json:"reopened"`        // times that it was opened again
	Unclosed       int   `json:"unclosed"`        // devices that failed and could not be closed yet

	Link  *S3RDMALink  `json:"link,omitempty"`  // nil from a node of an older version
	Paths *S3RDMAPaths `json:"paths,omitempty"` // likewise
}

// S3RDMAInfo is what one node does with S3 requests that ask for RDMA.
type S3RDMAInfo struct {
	Node   uint32        `json:"node"`
	State  string        `json:"state"`            // serving, declining or off
	Reason string        `json:"reason,omitempty"` // of declining
	Ports  []S3RDMAPort  `json:"ports,omitempty"`
	Direct *S3RDMADirect `json:"direct,omitempty"` // nil: direct placement is off
}

// The states of S3RDMAInfo.
const (
	S3RDMAServing   = "serving"
	S3RDMADeclining = "declining"
	S3RDMAOff       = "off"
)

// S3RDMAStats are what one node has counted of S3 over RDMA since it started.
type S3RDMAStats struct {
	Ports                                []S3RDMAPort
	StagingBytes, StagingFree            int64
	Transfers, Busy                      int64 // given out; refused for want of an initiator or staging memory
	Requests, ReadBytes, WrittenBytes    int64
	Mended, Stuck, Handles, Unreachable  int64
	ProbeRight, ProbeWrong, ProbeRefused int64
	UnstagedBytes                        int64

	Connections                                          int64 // now
	ConnectionsMade, ConnectionsFailed, ConnectionsEnded int64
	Direct                                               *S3RDMADirect
}

func (e emitter) s3RDMA(s *S3RDMAStats) {
	for _, p := range s.Ports {
		l := []string{"port", p.Name}
		e.gauge("s3_rdma_port_up", "1 when the port serves S3 over RDMA.", flag(p.Up), l...)
		e.gauge("s3_rdma_initiators", "DC initiators of the port.", float64(p.Initiators), l...)
		e.gauge("s3_rdma_initiators_free", "DC initiators of the port that are idle and usable.", float64(p.Free), l...)
		e.counter("s3_rdma_device_failures_total", "Times that the port's device failed and was closed; DC and RC count separately.", float64(p.DeviceFailures), l...)
		e.counter("s3_rdma_device_reopened_total", "Times that the port's device was opened again after it failed.", float64(p.Reopened), l...)
		e.gauge("s3_rdma_devices_unclosed", "Old handles of the port's device that could not be closed yet after a failure; with five the port stays down until they close or the node restarts.", float64(p.Unclosed), l...)
		if p.Link != nil {
			e.s3RDMASelfTests(p.Name, p.Link.SelfTests)
		}
		if p.Paths != nil {
			e.s3RDMAPaths(p)
		}
	}
	e.gauge("s3_rdma_staging_bytes", "Staging memory.", float64(s.StagingBytes))
	e.gauge("s3_rdma_staging_free_bytes", "Staging memory that is not in use.", float64(s.StagingFree))
	e.counter("s3_rdma_bytes_total", "Body bytes moved over RDMA, completed.", float64(s.ReadBytes), "direction", "put")
	e.counter("s3_rdma_bytes_total", "Body bytes moved over RDMA, completed.", float64(s.WrittenBytes), "direction", "get")
	e.counter("s3_rdma_unstaged_bytes_total", "Body bytes moved over RDMA without a copy through staging memory.", float64(s.UnstagedBytes))
	e.counter("s3_rdma_transfers_total", "Transfers that got an initiator or a connection, and staging memory.", float64(s.Transfers))
	e.counter("s3_rdma_busy_total", "Transfers refused because no initiator or staging memory was free, or the connection was in use.", float64(s.Busy))
	e.counter("s3_rdma_work_requests_total", "Work requests posted.", float64(s.Requests))
	e.counter("s3_rdma_initiators_mended_total", "Initiators recovered after an error.", float64(s.Mended))
	e.counter("s3_rdma_initiators_stuck_total", "Times that an initiator or a connection could not be destroyed.", float64(s.Stuck))
	e.counter("s3_rdma_address_handles_total", "Address handles made.", float64(s.Handles))
	e.counter("s3_rdma_unreachable_total", "Clients whose RDMA address was not resolved.", float64(s.Unreachable))
	e.gauge("s3_rdma_connections", "Connections that clients have made, for adapters without DC.", float64(s.Connections))
	for _, c := range []struct {
		what string
		n    int64
	}{{"made", s.ConnectionsMade}, {"failed", s.ConnectionsFailed}, {"ended", s.ConnectionsEnded}} {
		e.counter("s3_rdma_connection_events_total", "Connections established, failed and closed.", float64(c.n), "event", c.what)
	}
	for _, p := range []struct {
		result string
		n      int64
	}{{"right", s.ProbeRight}, {"wrong", s.ProbeWrong}, {"refused", s.ProbeRefused}} {
		e.counter("s3_rdma_probes_total", "Read-backs of what was written: right; wrong, which fails the GET; refused by the client's access rights.", float64(p.n), "result", p.result)
	}
	if s.Direct != nil {
		e.s3RDMADirect(s.Direct)
	}
}

func hasS3RDMAPort(list []S3RDMAInfo) bool {
	return slices.ContainsFunc(list, func(i S3RDMAInfo) bool { return len(i.Ports) > 0 })
}

// writeS3RDMA prints a line for each node and port. Without any port, only verbose gives the reasons.
func (i *Info) writeS3RDMA(w io.Writer, verbose bool) {
	if len(i.S3RDMA) == 0 {
		return
	}
	if !hasS3RDMAPort(i.S3RDMA) {
		if verbose {
			fmt.Fprintln(w, "\nNo node reports a port for S3 over RDMA. Ordinary S3 requests are not affected.")
			i.writeS3RDMAReasons(w)
		}
		i.writeS3RDMADirect(w)
		return
	}
	fmt.Fprintln(w, "\nS3 OVER RDMA\tNODE\tPORT\tADDRESS\tRDMA MTU\tFREE INITIATORS\tCONNECTIONS\tDEVICE FAILED\tREOPENED")
	for _, n := range i.S3RDMA {
		if len(n.Ports) == 0 {
			fmt.Fprintf(w, "%s\t%s\t-\t-\t-\t-\t-\t-\t-\n", n.State, i.nodeName(n.Node))
		}
		for _, p := range n.Ports {
			state := n.State
			if !p.Up && p.FailedSelfTest() {
				state = S3RDMADeclining // the reason is in the table of self-tests
			} else if !p.Up {
				state = strings.TrimSuffix("down: "+p.Reason, ": ")
			} else if p.PathFault() != "" && p.Paths.Silent {
				state = "silent"
			} else if p.PathFault() != "" {
				state = "partly silent"
			}
			name := p.Name
			if p.Soft {
				name += " (soft)"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d of %d\t%d\t%d\t%d\n", state, i.nodeName(n.Node), name, p.Address, p.MTUBytes, p.Free, p.Initiators, p.Connections, p.DeviceFailures, p.Reopened)
		}
	}
	i.writeS3RDMAReasons(w)
	i.writeS3RDMAPaths(w)
	i.writeS3RDMALinks(w)
	i.writeS3RDMADirect(w)
}

// writeS3RDMAReasons says why nodes decline. Nodes with the same reason share a line.
func (i *Info) writeS3RDMAReasons(w io.Writer) {
	nodes := map[string][]string{}
	for _, n := range i.S3RDMA {
		if n.Reason != "" {
			nodes[n.Reason] = append(nodes[n.Reason], i.nodeName(n.Node))
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(nodes)) {
		fmt.Fprintf(w, "declining on node %s: %s\n", strings.Join(nodes[reason], ", "), tableCell(reason))
	}
}
