package mover

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"objstore/s3/rdma"
)

// Reasons of refusals, as the metric's label.
const (
	ReasonAddress     = "address"      // the memory is not the requester's: 403
	ReasonNodeAddress = "node_address" // it is at a node of the cluster: 403
	ReasonUserNetwork = "user_network" // it is outside the user's RDMA networks: 403
	ReasonConnection  = "connection"   // the connection in the token has ended, or was never there
	ReasonOtherNode   = "other_node"   // the connection in the token is with another node
	ReasonOwner       = "owner"        // it is another access key's, or another address's: 403
	ReasonLimit       = "limit"        // there are too many connections
	ReasonLID         = "lid"          // the memory is on InfiniBand, which this node does not serve
	ReasonProxy       = "proxy"        // the request came through a proxy, whose address says nothing of the requester
	ReasonPenalty     = "penalty"      // this access key and address caused repeated remote access errors
	ReasonBusy        = "busy"         // no initiator was free in time
	ReasonStaging     = "staging"      // no staging memory was free in time
	ReasonUnreachable = "unreachable"  // no way to the client's RDMA address
	ReasonPortDown    = "port_down"    // no port of this node is active
	ReasonLate        = "late"         // too late to begin
	ReasonSelfTest    = "self_test"    // the port failed its start-up self-test
)

// Rule says whose memory a token may name. The requester is the other end of the HTTP connection, never what a header
// says: whoever could name somebody else's memory could have this node read or overwrite it.
type Rule struct {
	Network  bool           // OBJ_S3_RDMA_PEER=network: besides the requester's own address, those in Networks
	Networks []netip.Prefix // OBJ_S3_RDMA_NETWORKS
	Local    bool           // OBJ_S3_RDMA_LOCAL=allow: nodes of the cluster may be clients

	// InfiniBand (OBJ_S3_RDMA_INFINIBAND=trusted) serves any unicast LID on InfiniBand ports. It has no effect on Ethernet ports.
	InfiniBand bool
	NoProxies  bool // OBJ_S3_RDMA_PROXIES=none: every HTTP connection ends at its client
	NoProbes   bool // OBJ_S3_RDMA_PROXIES=always: no HTTP connection counts as direct
}

// judgeProxy declines what came through a proxy, except for memory in a listed network: the proxy's own would be anybody's who
// may send requests through it.
func (r *Rule) judgeProxy(gid [16]byte, proxied bool) *rdma.Refusal {
	if !proxied || r.Network && r.listed(netip.AddrFrom16(gid).Unmap()) {
		return nil
	}
	return declined(ReasonProxy, "the headers or OBJ_TRUSTED_PROXIES name a proxy; send the request straight to the node, or list the clients' networks in OBJ_S3_RDMA_NETWORKS with OBJ_S3_RDMA_PEER=network")
}

// judge returns nil, or why the memory of a token may not be touched for a requester. node tells addresses of cluster
// nodes. infiniBand says that a port of this node is on InfiniBand; on Ethernet a LID means nothing.
func (r *Rule) judge(t *rdma.Token, remote string, infiniBand bool, node func(netip.Addr) bool) *rdma.Refusal {
	switch {
	case t.LID != 0 && infiniBand:
		return r.judgeLID(t.LID)
	case !t.GRH:
		return noInfiniBandPath(t.LID)
	}
	no := r.judgeGID(t.GID, remote, node)
	if no != nil && t.LID != 0 && !netip.AddrFrom16(t.GID).Is4In6() {
		return noInfiniBandPath(t.LID) // an InfiniBand client at an Ethernet node: its GID is no IP address
	}
	return no
}

// judgeUser applies a user's own networks, if there are any. byLID says that the fabric would deliver by LID, so that
// the GID proves nothing.
func judgeUser(networks *rdma.Networks, gid [16]byte, byLID bool) *rdma.Refusal {
	if networks == nil {
		return nil
	}
	if byLID {
		return denied(ReasonUserNetwork, "this user is limited to the RDMA networks %v, and an InfiniBand LID is in none", networks.Prefixes)
	}
	memory := netip.AddrFrom16(gid).Unmap()
	if slices.ContainsFunc(networks.Prefixes, func(p netip.Prefix) bool { return p.Contains(memory) }) {
		return nil
	}
	return denied(ReasonUserNetwork, "the memory is at %s, outside this user's RDMA networks %v; an administrator can change them with objstore admin user", memory, networks.Prefixes)
}

// firstMulticastLID ends the range of unicast LIDs (IBTA volume 1, 4.1.3).
const firstMulticastLID = 0xc000

// judgeLID judges a peer that only InfiniBand ports will serve. The fabric delivers by LID, and a node cannot look up whose
// LID it is: a requester could show its own GID beside somebody else's LID. So the operator has to trust the fabric.
func (r *Rule) judgeLID(lid uint16) *rdma.Refusal {
	switch {
	case !r.InfiniBand:
		return declined(ReasonLID, "the memory is at InfiniBand LID %d, which cannot be tied to the requester; if all clients are trusted, set OBJ_S3_RDMA_INFINIBAND=trusted", lid)
	case lid >= firstMulticastLID:
		return declined(ReasonLID, "LID %#x is not a unicast address", lid)
	}
	return nil
}

// noDevice declines a request for a transport that has no open port. InfiniBand ports stay closed unless the fabric is trusted.
func (r *Rule) noDevice(lid uint16) *rdma.Refusal {
	if lid != 0 && !r.InfiniBand {
		return noInfiniBandPath(lid)
	}
	return &rdma.Refusal{Reason: rdma.ReasonNoDevice}
}

func noInfiniBandPath(lid uint16) *rdma.Refusal {
	if lid == 0 {
		return declined(ReasonLID, "the token has neither a LID nor a GID")
	}
	return declined(ReasonLID, "the memory is at InfiniBand LID %d; the node needs an active InfiniBand port and OBJ_S3_RDMA_INFINIBAND=trusted", lid)
}

// judgeGID is judge for an adapter's address, in a token or in a request for a connection.
func (r *Rule) judgeGID(gid [16]byte, remote string, node func(netip.Addr) bool) *rdma.Refusal {
	requester, err := requesterOf(remote)
	if err != nil {
		return denied(ReasonAddress, "requester %q: %w", remote, err)
	}
	memory := netip.AddrFrom16(gid).Unmap()
	switch {
	case memory.IsUnspecified() || memory.IsLoopback() || memory.IsMulticast() || memory == broadcast():
		return denied(ReasonAddress, "the token names memory at %s, which is no client's address; the request came from %s", memory, requester)
	case memory.IsLinkLocalUnicast(): // it means another host on each link, and tokens name none
		return denied(ReasonAddress, "the token names memory at the link-local address %s, which another host may have on the link of the adapter; "+
			"give the client at %s an RDMA address that is routed; with cuObject on RoCE, list the IP address, not the device name, in rdma_dev_addr_list", memory, requester)
	case !r.Local && node(memory):
		return denied(ReasonNodeAddress, "the memory is at %s, which belongs to a node's machine, and the request came from %s; to let jobs on storage nodes be clients, set on every node: %s%s",
			memory, requester, strings.TrimSpace("OBJ_S3_RDMA_LOCAL=allow "+r.settingsFor(memory, requester)), r.proxyAdvice(memory, requester))
	case r.permits(memory, requester):
		return nil
	}
	return denied(ReasonAddress, "the memory is at %s, and the request came from %s; to allow this address (or, with a shorter prefix, its subnet), set on every node: %s%s",
		memory, requester, r.settingsFor(memory, requester), r.proxyAdvice(memory, requester))
}

// proxyAdvice warns of the next obstacle for a client with two addresses: its connection may be a proxy's.
func (r *Rule) proxyAdvice(memory, requester netip.Addr) string {
	if memory == requester || r.NoProxies || r.NoProbes {
		return ""
	}
	return " (unless clients use a proxy, add OBJ_S3_RDMA_PROXIES=none too; without it, transfers end after 5 s, queueing included)"
}

func (r *Rule) permits(memory, requester netip.Addr) bool {
	return memory == requester || r.Network && r.listed(memory)
}

// settingsFor returns the settings that let requester name memory and keep the listed networks, or "" if none are needed.
func (r *Rule) settingsFor(memory, requester netip.Addr) string {
	if r.permits(memory, requester) {
		return ""
	}
	var networks []string
	for _, p := range r.Networks {
		networks = append(networks, p.String())
	}
	if !r.listed(memory) {
		networks = append(networks, netip.PrefixFrom(memory, memory.BitLen()).String())
	}
	return "OBJ_S3_RDMA_PEER=network OBJ_S3_RDMA_NETWORKS=" + strings.Join(networks, ",")
}

// requesterOf is the address of an HTTP connection's other end.
func requesterOf(remote string) (netip.Addr, error) {
	from, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}, err
	}
	return from.Addr().Unmap().WithZone(""), nil
}

func (r *Rule) listed(a netip.Addr) bool {
	for _, p := range r.Networks {
		if p.Contains(a) {
			return true
		}
	}
	return false
}

func broadcast() netip.Addr { return netip.AddrFrom4([4]byte{255, 255, 255, 255}) }

// declined is a refusal whose text goes to both the log and the client.
func declined(reason, format string, args ...any) *rdma.Refusal {
	err := fmt.Errorf(format, args...)
	return &rdma.Refusal{Reason: reason, Err: err, Advice: err.Error()}
}

func denied(reason, format string, args ...any) *rdma.Refusal {
	no := declined(reason, format, args...)
	no.Denied = true
	return no
}
