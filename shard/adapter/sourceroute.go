package adapter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// SourceRoute is the routing table entry that packets from one local address use.
type SourceRoute struct {
	Table uint32 // the routing table, which a rule may have selected by the source address
	Bits  int    // the entry's prefix length; 0 is a default route

	kind  uint8  // RTN_UNICAST, RTN_LOCAL and so on
	iface uint32 // index of the outgoing interface; 0 for a route with several next hops
}

// RouteFrom returns the route from a local address to a destination. The error says why there is
// none, or why the kernel could not be asked.
//
// RouteTo finds only the kernel's best route. RoCE is not bound by that: the kernel resolves a
// destination with the source GID's address and interface. A port therefore also reaches it by a
// route with a worse metric, or in a table that a rule selects by source address. RouteFrom makes
// the same lookup, like "ip route get fibmatch DEST from SOURCE oif INTERFACE". It sends no packet,
// but makes several system calls.
func RouteFrom(source, dest netip.Addr) (SourceRoute, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return SourceRoute{}, fmt.Errorf("netlink socket: %w", err)
	}
	defer func() { _ = unix.Close(fd) }() // nothing is buffered
	local, err := getRoute(fd, routeRequest(netip.Addr{}, source, 0))
	if err != nil {
		return SourceRoute{}, fmt.Errorf("looking up the interface of %s: %w", source, err)
	}
	if local.kind != unix.RTN_LOCAL {
		return SourceRoute{}, fmt.Errorf("no interface has the address %s", source)
	}
	route, err := getRoute(fd, routeRequest(source, dest, local.iface))
	if err == nil && (route.kind != unix.RTN_UNICAST || (route.iface != 0 && route.iface != local.iface)) {
		err = unix.EHOSTUNREACH // IPv6 treats the interface as a preference only
	}
	if err != nil {
		return SourceRoute{}, fmt.Errorf("looking up the route from %s to %s: %w", source, dest, err)
	}
	return route, nil
}

// routeRequest encodes RTM_GETROUTE (rtnetlink(7)). source and iface are optional. Without
// RTM_F_FIB_MATCH, IPv4 would assume that a destination without a route is on the interface's link.
func routeRequest(source, dest netip.Addr, iface uint32) []byte {
	order, family := binary.NativeEndian, byte(unix.AF_INET6)
	if dest.Is4() {
		family = unix.AF_INET
	}
	b := make([]byte, unix.SizeofNlMsghdr+unix.SizeofRtMsg)
	order.PutUint16(b[4:], unix.RTM_GETROUTE)
	order.PutUint16(b[6:], unix.NLM_F_REQUEST)
	message := b[unix.SizeofNlMsghdr:]
	message[0] = family
	message[1] = byte(dest.BitLen())
	message[2] = byte(source.BitLen())
	order.PutUint32(message[8:], unix.RTM_F_FIB_MATCH|unix.RTM_F_LOOKUP_TABLE)
	add := func(kind uint16, value []byte) { // every value is a multiple of four bytes long
		b = order.AppendUint16(b, uint16(unix.SizeofRtAttr+len(value)))
		b = append(order.AppendUint16(b, kind), value...)
	}
	add(unix.RTA_DST, dest.AsSlice())
	if source.IsValid() {
		add(unix.RTA_SRC, source.AsSlice())
	}
	if iface != 0 {
		add(unix.RTA_OIF, order.AppendUint32(nil, iface))
	}
	order.PutUint32(b, uint32(len(b)))
	return b
}

// getRoute never blocks: the kernel queues its reply before sendto returns.
func getRoute(fd int, request []byte) (SourceRoute, error) {
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return SourceRoute{}, err
	}
	reply := make([]byte, 8<<10) // the most that the kernel builds for one route
	n, _, err := unix.Recvfrom(fd, reply, unix.MSG_DONTWAIT)
	if err != nil {
		return SourceRoute{}, err
	}
	return parseRoute(reply[:n])
}

var errRouteReply = errors.New("malformed netlink reply")

// parseRoute decodes the reply to RTM_GETROUTE.
func parseRoute(b []byte) (SourceRoute, error) {
	order := binary.NativeEndian
	if len(b) < unix.SizeofNlMsghdr+unix.SizeofRtMsg {
		return SourceRoute{}, errRouteReply
	}
	length := order.Uint32(b)
	kind := order.Uint16(b[4:])
	body := b[unix.SizeofNlMsghdr:]
	if kind == unix.NLMSG_ERROR {
		return SourceRoute{}, syscall.Errno(-int32(order.Uint32(body)))
	}
	if kind != unix.RTM_NEWROUTE || int(length) != len(b) {
		return SourceRoute{}, errRouteReply
	}
	route := SourceRoute{Bits: int(body[1]), Table: uint32(body[4]), kind: body[7]}
	for rest := body[unix.SizeofRtMsg:]; len(rest) >= unix.SizeofRtAttr; {
		size, attribute := int(order.Uint16(rest)), order.Uint16(rest[2:])
		if size < unix.SizeofRtAttr || size > len(rest) {
			return SourceRoute{}, errRouteReply
		}
		switch value := rest[unix.SizeofRtAttr:size]; {
		case attribute == unix.RTA_TABLE && len(value) == 4:
			route.Table = order.Uint32(value)
		case attribute == unix.RTA_OIF && len(value) == 4:
			route.iface = order.Uint32(value)
		}
		rest = rest[min((size+3)&^3, len(rest)):]
	}
	return route, nil
}
