package rdma

import (
	"net/http"
	"strconv"
)

// Optional headers of a connect request and its response. The bodies have a fixed length, so they cannot carry these.
const (
	headerTrafficClass = "x-amz-rdma-traffic-class"
	headerServiceLevel = "x-amz-rdma-service-level"
	headerGRH          = "x-amz-rdma-grh"
	headerOtherPorts   = "x-amz-rdma-other-ports"
)

// PathOptions are the optional path attributes of one end of a connection.
type PathOptions struct {
	TrafficClass uint8 // the server's: DSCP<<2 | ECN
	ServiceLevel uint8 // the server's: 0 to 15
	GRH          bool  // InfiniBand packets carry a global route header
	OtherPorts   uint8 // the server's further ports, which a connection takes after a failed probe
}

// Headers returns the attributes that are not zero, by lower-case header name.
func (p PathOptions) Headers() map[string]string {
	h := map[string]string{}
	if p.TrafficClass != 0 {
		h[headerTrafficClass] = strconv.Itoa(int(p.TrafficClass))
	}
	if p.ServiceLevel != 0 {
		h[headerServiceLevel] = strconv.Itoa(int(p.ServiceLevel))
	}
	if p.GRH {
		h[headerGRH] = "1"
	}
	if p.OtherPorts != 0 {
		h[headerOtherPorts] = strconv.Itoa(int(p.OtherPorts))
	}
	return h
}

// ParsePathOptions reads the attributes from received headers. An absent or invalid one is zero.
func ParsePathOptions(h http.Header) PathOptions {
	number := func(name string, bits int) uint8 {
		n, err := strconv.ParseUint(h.Get(name), 10, bits)
		if err != nil {
			return 0
		}
		return uint8(n)
	}
	return PathOptions{TrafficClass: number(headerTrafficClass, 8), ServiceLevel: number(headerServiceLevel, 4), GRH: number(headerGRH, 1) == 1,
		OtherPorts: number(headerOtherPorts, 8)}
}
