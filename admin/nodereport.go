package admin

import (
	"context"
	"io"
	"strconv"
	"time"

	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// NodeReport describes one node's process and machine, for troubleshooting. It holds no secret key and no object name.
type NodeReport struct {
	Node    uint32    `json:"node"`
	Version string    `json:"version"`
	Started time.Time `json:"started,omitzero"`
	Time    time.Time `json:"time,omitzero"` // on the node's clock, when the report was complete

	Settings []config.Row   `json:"settings,omitempty"`
	Metrics  string         `json:"metrics,omitempty"`  // in the Prometheus text format
	RDMALog  []string       `json:"rdma_log,omitempty"` // the first and the latest messages about RDMA, of every level
	RDMA     *RDMAInfo      `json:"rdma,omitempty"`     // nil if RDMA between nodes is off
	S3RDMA   *S3RDMAInfo    `json:"s3_rdma,omitempty"`
	Machine  *MachineReport `json:"machine,omitempty"`
	Errors   []string       `json:"errors,omitempty"` // what the report lacks, and why
}

// MachineReport describes a machine as one process sees it.
type MachineReport struct {
	Hostname string `json:"hostname"`
	Kernel   string `json:"kernel"`
	OS       string `json:"os"`
	Arch     string `json:"arch"`
	Go       string `json:"go"`
	CPU      string `json:"cpu"`

	// The resources of the process, after cgroup limits and capabilities.
	Cores        int   `json:"cores"`
	MemoryBytes  int64 `json:"memory_bytes"`
	MemlockBytes int64 `json:"memlock_bytes"` // -1 is no limit

	Adapters   []Adapter `json:"adapters"`
	NoAdapters string    `json:"no_adapters,omitempty"` // why libibverbs lists none
	Libraries  []string  `json:"libraries"`             // the loaded RDMA libraries; their file names hold the version

	Interfaces []NetInterface      `json:"interfaces"`
	Files      map[string][]string `json:"files"` // selected lines of selected files in /proc and /sys, by path

	SavedCheck *fabric.Report `json:"saved_pfc_check,omitempty"`
	SavedDrift []string       `json:"saved_pfc_check_drift,omitempty"` // what has changed on the host since SavedCheck

	Errors []string `json:"errors,omitempty"` // what could not be read, and why
}

// NetInterface is a network interface.
type NetInterface struct {
	Name      string   `json:"name"`
	MTUBytes  int      `json:"mtu_bytes"`
	Flags     string   `json:"flags"`
	Addresses []string `json:"addresses"`
}

// Adapter is an RDMA device as libibverbs shows it, whether or not the node uses it.
type Adapter struct {
	Name      string            `json:"name"`
	Emulated  bool              `json:"emulated"` // software, so its speed says nothing about hardware
	Driver    string            `json:"driver"`
	Firmware  string            `json:"firmware"`
	Board     string            `json:"board,omitempty"`
	Part      string            `json:"part"` // vendor_id:vendor_part_id, as in ibv_devinfo
	GUID      string            `json:"guid"`
	Transport string            `json:"transport"`
	NUMANode  int               `json:"numa_node"`        // -1 is unknown
	Limits    map[string]uint64 `json:"limits,omitempty"` // by the names of struct ibv_device_attr
	Ports     []AdapterPort     `json:"ports"`
	Error     string            `json:"error,omitempty"` // why some fields are empty
}

// AdapterPort is one port of an Adapter.
type AdapterPort struct {
	Number         int               `json:"number"`
	State          string            `json:"state"`
	LinkLayer      string            `json:"link_layer"`
	Mbps           int               `json:"mbps"` // 0 is unknown
	ActiveMTUBytes int               `json:"active_mtu_bytes"`
	MaxMTUBytes    int               `json:"max_mtu_bytes"`
	GIDs           []string          `json:"gids"` // each with index, address, type and interface
	LID            uint16            `json:"lid,omitempty"`
	SMLID          uint16            `json:"sm_lid,omitempty"`
	PKeys          []string          `json:"pkeys,omitempty"`
	GRHRequired    bool              `json:"grh_required,omitempty"`
	Counters       map[string]uint64 `json:"counters"` // from the port's counters and hw_counters in sysfs
	Error          string            `json:"error,omitempty"`
}

// NodeReport returns the report of one node, through whichever node answers.
func (c *Client) NodeReport(ctx context.Context, node uint32) (NodeReport, error) {
	var v NodeReport
	return v, c.call(ctx, "GET", "/v1/node", "node="+strconv.FormatUint(uint64(node), 10), &v)
}

// Metrics returns the metrics of the first node that answers, in the Prometheus text format.
func (c *Client) Metrics(ctx context.Context) (string, error) {
	body, err := c.stream(ctx, "GET", "/metrics", "")
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, maxAnswer+1))
	if err != nil {
		return "", oerr.E("admin.client", oerr.Unavailable, err)
	}
	if len(text) > maxAnswer {
		return "", oerr.Errorf("admin.client", oerr.Internal, "the metrics are larger than %d bytes", maxAnswer)
	}
	return string(text), nil
}
