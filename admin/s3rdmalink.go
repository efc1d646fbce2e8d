package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
)

// S3RDMALink says how a port reaches clients, and whether it has been seen to move bytes.
type S3RDMALink struct {
	Layer     string           `json:"layer"`          // Ethernet or InfiniBand
	LID       uint16           `json:"lid,omitempty"`  // InfiniBand
	PKey      uint16           `json:"pkey,omitempty"` // InfiniBand
	Sources   []S3RDMASource   `json:"sources,omitempty"`
	SelfTests []S3RDMASelfTest `json:"self_tests"`
}

// S3RDMASource is an address that a port sends from, with the class of its packets.
type S3RDMASource struct {
	Address      string `json:"address"`
	Interface    string `json:"interface,omitempty"`
	TrafficClass uint8  `json:"traffic_class"`
	ServiceLevel uint8  `json:"service_level"`
	Warning      string `json:"warning,omitempty"` // why the class may be lossy
}

// S3RDMASelfTest is the self-test of one transport of a port. The transport serves only while the result is SelfTestPassed.
type S3RDMASelfTest struct {
	Transport string         `json:"transport"` // dc or rc
	Result    SelfTestResult `json:"result"`
	Reason    string         `json:"reason,omitempty"` // of SelfTestFailed
	Failures  int64          `json:"failures"`         // since the node started
}

// SelfTestResult is the outcome of a port's last self-test.
type SelfTestResult string

// The outcomes of a self-test.
const (
	SelfTestPassed  SelfTestResult = "passed"
	SelfTestFailed  SelfTestResult = "failed"
	SelfTestPending SelfTestResult = "pending" // the port is down, or its first test is running
)

// FailedSelfTest reports whether any transport of the port failed its last self-test.
func (p S3RDMAPort) FailedSelfTest() bool {
	return p.Link != nil && slices.ContainsFunc(p.Link.SelfTests, func(t S3RDMASelfTest) bool { return t.Result == SelfTestFailed })
}

func (e emitter) s3RDMASelfTests(port string, tests []S3RDMASelfTest) {
	for _, t := range tests {
		l := []string{"port", port, "transport", t.Transport}
		e.gauge("s3_rdma_self_test_failed", "1 while the port declines the transport because its last self-test failed.", flag(t.Result == SelfTestFailed), l...)
		e.counter("s3_rdma_self_test_failures_total", "Self-tests that failed, retries included.", float64(t.Failures), l...)
	}
}

// writeS3RDMALinks prints a table of self-tests and one of source addresses.
func (i *Info) writeS3RDMALinks(w io.Writer) {
	var tests, sources strings.Builder
	for _, n := range i.S3RDMA {
		for _, p := range n.Ports {
			if p.Link == nil {
				continue
			}
			for _, t := range p.Link.SelfTests {
				fmt.Fprintf(&tests, "%s\t%s\t%s\t%s\t%d\t%s\n", t.Result, i.nodeName(n.Node), p.Name, t.Transport, t.Failures, tableCell(t.Reason))
			}
			for _, s := range p.Link.Sources {
				link := p.Link.Layer + " " + s.Interface
				if p.Link.LID != 0 {
					link = fmt.Sprintf("%s LID %d P_Key 0x%04x", p.Link.Layer, p.Link.LID, p.Link.PKey)
				}
				fmt.Fprintf(&sources, "%s\t%s\t%s\t%s\t%d\t%d\t%s\n", s.Address, i.nodeName(n.Node), p.Name, tableCell(link), s.TrafficClass, s.ServiceLevel, tableCell(s.Warning))
			}
		}
	}
	if tests.Len() > 0 {
		fmt.Fprint(w, "\nS3 RDMA SELF-TEST\tNODE\tPORT\tTRANSPORT\tFAILURES\tREASON\n", tests.String())
	}
	if sources.Len() > 0 {
		fmt.Fprint(w, "\nS3 RDMA SOURCE\tNODE\tPORT\tLINK\tTRAFFIC CLASS\tSERVICE LEVEL\tWARNING\n", sources.String())
	}
}

// tableCell puts text on one line without tabs.
func tableCell(text string) string { return cmp.Or(strings.Join(strings.Fields(text), " "), "-") }
