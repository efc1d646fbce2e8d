package admin

import "slices"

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
