package fabric

import (
	"context"
	"time"
)

// Kernel is what answers besides files. Errors are those of the system call (errors.Is with syscall.EOPNOTSUPP,
// syscall.EPERM, syscall.ENODEV); a call never waits longer than kernelTimeout.
type Kernel interface {
	// DCB sends one request of dcbnl (RTM_GETDCB) and returns the reply from its struct dcbmsg on. The caller owns it.
	DCB(ctx context.Context, iface string, cmd uint8) ([]byte, error)
	// Driver is ETHTOOL_GDRVINFO.
	Driver(iface string) (DriverInfo, error)
	// Stats is ethtool -S.
	Stats(iface string) (map[string]uint64, error)
	// Pause is ETHTOOL_GPAUSEPARAM: 802.3x global pause, not PFC.
	Pause(iface string) (Pause, error)
	// PrivFlags is ethtool --show-priv-flags.
	PrivFlags(iface string) (map[string]bool, error)
	// StormTimeout is the tunable pfc-prevention-tout of ethtool, in milliseconds: 0 is none, 65535 the driver's choice.
	StormTimeout(iface string) (uint16, error)
}

// Verbs is what only the verbs library can tell. It may be nil in a System: then those facts are "not measured".
type Verbs interface {
	// ActiveMTU is the payload of a packet on a port, in bytes: 256 to 4096.
	ActiveMTU(device string, port int) (int, error)
}

// DriverInfo says who drives a network interface.
type DriverInfo struct {
	Driver   string `json:"driver"`
	Version  string `json:"version"`
	Firmware string `json:"firmware"`
	Bus      string `json:"bus"`
}

// Pause is 802.3x global pause.
type Pause struct {
	RX      bool `json:"rx"`
	TX      bool `json:"tx"`
	Autoneg bool `json:"autoneg"`
}

// kernelTimeout bounds one question to the kernel.
const kernelTimeout = 2 * time.Second

// System is the machine that is read.
type System struct {
	Root   Root
	Kernel Kernel
	Verbs  Verbs            // may be nil
	LLDP   Listener         // may be nil: the switch is not listened for
	Now    func() time.Time // of the report's date
	Name   string           // of the host in reports

	Addresses func() ([]Address, error) // may be nil: subnets are not measured

	LLDPWait time.Duration // to listen for; 0 is lldpWait
	Settings *Settings     // nil stands for the defaults

	Node      func() *NodeFacts        // nil where no node runs
	Fallbacks func() map[string]uint64 // of the node: shards that RDMA did not carry, by reason, since it started; may be nil
}
