package admin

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

	Link  *S3RDMALink  `json:"link,omitempty"`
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
