package crowd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

const promisedBytes = 1 << 30

// watchMemory samples the gateway's memory twice a second. The returned function stops that, and
// checks the peak.
func (c *cluster) watchMemory(t *testing.T) (stop func()) {
	t.Helper()
	pid, host := c.gateway.Process.PID(), netip.MustParseAddr(c.gateway.Host)
	_, err := benchprobe.TakePeakResidentBytes(pid) // forgets earlier loads
	must.Succeed(t, err)
	var peak struct{ resident, sockets, total int }
	stopped, result := make(chan struct{}), make(chan error)
	go func() {
		var err error
		for last := false; !last && err == nil; {
			select {
			case <-time.After(500 * time.Millisecond):
			case <-stopped:
				last = true
			}
			sockets, socketErr := socketMemoryBytes(pid, host)
			resident, residentErr := benchprobe.TakePeakResidentBytes(pid)
			peak.resident, peak.sockets = max(peak.resident, resident), max(peak.sockets, sockets)
			peak.total, err = max(peak.total, resident+sockets), errors.Join(socketErr, residentErr)
		}
		result <- err
	}()
	return func() {
		t.Helper()
		close(stopped)
		must.Succeed(t, <-result)
		t.Logf("the gateway's peaks: %d MiB resident, %d MiB in sockets, %d MiB together",
			peak.resident/mib, peak.sockets/mib, peak.total/mib)
		if peak.total >= promisedBytes {
			t.Errorf("the gateway used %d MiB, expected less than %d", peak.total/mib, promisedBytes/mib)
		}
	}
}

// socketMemoryBytes returns the kernel's memory for the TCP sockets of a node. These are the sockets
// that its process has open, including those to other nodes, and all others on its address: closed
// ones that still hold data, and those that it has yet to accept.
func socketMemoryBytes(pid int, host netip.Addr) (int, error) {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	files, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	open := map[string]bool{}
	for _, file := range files {
		target, _ := os.Readlink(dir + file.Name()) // it may have been closed
		open[target] = true
	}
	total := 0
	err = eachSocket(func(local netip.Addr, inode uint32, bytes int) {
		if local == host || open[fmt.Sprintf("socket:[%d]", inode)] {
			total += bytes
		}
	})
	return total, err
}

// These structures are those of sock_diag(7) and linux/inet_diag.h.
type (
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		_                               [48]byte
	}
	diagAnswer struct {
		_     [8]byte
		Local [4]byte
		_     [56]byte
		Inode uint32
	}
)

// eachSocket calls visit for each TCP socket over IPv4 that can hold data.
func eachSocket(visit func(local netip.Addr, inode uint32, bytes int)) error {
	const timeWait = 6
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	socket := os.NewFile(uintptr(fd), "sock_diag")
	defer socket.Close()
	req := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Extensions: 1 << (diagMemory - 1),
		States: ^uint32(1 << timeWait)}
	req.Header = unix.NlMsghdr{Len: uint32(binary.Size(req)), Type: unix.SOCK_DIAG_BY_FAMILY,
		Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP}
	if err := binary.Write(socket, binary.NativeEndian, req); err != nil {
		return err
	}
	for buffer := make([]byte, 64*kib); ; {
		n, err := socket.Read(buffer)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}
		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_DONE {
				return nil
			}
			var answer diagAnswer
			size, err := binary.Decode(m.Data, binary.NativeEndian, &answer)
			if err != nil || m.Header.Type != unix.SOCK_DIAG_BY_FAMILY {
				return fmt.Errorf("sock_diag answered with type %d: %x", m.Header.Type, m.Data)
			}
			visit(netip.AddrFrom4(answer.Local), answer.Inode, chargedBytes(m.Data[size:]))
		}
	}
}

const diagMemory = 7 // INET_DIAG_SKMEMINFO

// chargedBytes returns the memory that a socket's netlink attributes report: that of both queues,
// and what the kernel has reserved for them.
func chargedBytes(attributes []byte) int {
	order := binary.NativeEndian
	for len(attributes) > 0 {
		if order.Uint16(attributes[2:]) == diagMemory {
			field := func(i int) int { return int(int32(order.Uint32(attributes[unix.SizeofNlAttr+4*i:]))) }
			return field(unix.SK_MEMINFO_RMEM_ALLOC) + field(unix.SK_MEMINFO_WMEM_QUEUED) +
				field(unix.SK_MEMINFO_FWD_ALLOC) + field(unix.SK_MEMINFO_BACKLOG)
		}
		attributes = attributes[(order.Uint16(attributes)+3)&^3:]
	}
	return 0
}

// A measurement that missed sockets would let every load pass.
func TestSocketMemoryIncludesOutgoingAndClosedConnections(t *testing.T) {
	network := testcluster.MustReserve(t)
	host, elsewhere := netip.MustParseAddr(network.Host(1)), netip.MustParseAddr(network.Host(2))
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.ParseIP(network.Host(3))})
	must.Succeed(t, err)
	defer listener.Close()
	conn, err := net.DialTCP("tcp4", &net.TCPAddr{IP: host.AsSlice()}, listener.Addr().(*net.TCPAddr))
	must.Succeed(t, err)
	defer conn.Close()
	// Nobody reads, so the bytes that the peer's buffer cannot take stay in this socket.
	const unsentBytes = 64 * kib
	go func() { _, _ = conn.Write(make([]byte, largeBytes)) }() // Close ends it
	await := func(what string, address netip.Addr, counted bool) {
		t.Helper()
		testwait.Await(t, what, func() error {
			bytes, err := socketMemoryBytes(os.Getpid(), address)
			if err == nil && (bytes >= unsentBytes) != counted {
				err = fmt.Errorf("%d bytes are counted", bytes)
			}
			return err
		})
	}
	await("an open socket to count on any address", elsewhere, true)
	must.Succeed(t, conn.Close())
	await("a closed socket to count on the node's address", host, true)
	await("a closed socket not to count on another address", elsewhere, false)
}
