package fabric

import (
	"strconv"
	"strings"

	"objstore/internal/config"
)

// Marking is the configured traffic class and service level of one kind of traffic. Either may be Auto.
type Marking struct {
	TrafficClass int `json:"traffic_class"`
	ServiceLevel int `json:"service_level"`
}

func (m Marking) explicit() bool { return m != Marking{Auto, Auto} }

// Settings are the objstore settings that the checks of a host depend on. A running node reports its own; the host and
// agent commands read them from their environment.
type Settings struct {
	Internode Marking  `json:"internode"`
	Devices   []string `json:"devices,omitempty"` // OBJ_RDMA_DEVICES
	PKey      uint16   `json:"pkey"`              // 0 is the port's first full membership

	PoolBytes    int64 `json:"pool_bytes"`
	MinPoolBytes int64 `json:"min_pool_bytes"` // a derived pool shrinks to this under a memlock limit

	S3        Marking  `json:"s3"`
	S3Off     bool     `json:"s3_off"`
	S3Devices []string `json:"s3_devices,omitempty"` // OBJ_S3_RDMA_DEVICES
}

// SettingsOf extracts what the checks need from a node's settings.
func SettingsOf(s *config.Settings) *Settings {
	class, err := strconv.Atoi(s.RDMATrafficClass)
	if err != nil {
		class = Auto // config.Load allows no other word
	}
	internode := *s
	internode.RDMAInternode = true
	return &Settings{
		PoolBytes: s.RDMAPoolBytes, MinPoolBytes: internode.Derive(config.Machine{}).RDMAPoolBytes,
		Internode: Marking{class, s.RDMAServiceLevel}, Devices: splitList(s.RDMADevices), PKey: s.RDMAPKey,
		S3: Marking{s.S3RDMATrafficClass, s.S3RDMAServiceLevel}, S3Off: s.S3RDMA == "off", S3Devices: splitList(s.S3RDMADevices),
	}
}

func splitList(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// orDefault returns s, or the default settings if s is nil.
func (s *Settings) orDefault() *Settings {
	if s == nil {
		return &Settings{Internode: Marking{Auto, Auto}, S3: Marking{Auto, Auto}}
	}
	return s
}
