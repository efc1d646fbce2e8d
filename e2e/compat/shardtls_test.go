package compat

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const (
	tlsOn  = "OBJ_SHARD_TLS=on"
	tlsOff = "OBJ_SHARD_TLS=off"
)

// The setting changes in both directions, one node at a time. After each restart every node serves, and the packets show
// plaintext exactly between nodes that both allow it.
func TestShardTLSChangesOneNodeAtATime(t *testing.T) {
	testcluster.Soak(t)
	c := newCluster(t)
	c.setenv(tlsOn, "OBJ_PUT_GRACE=10s") // so that only a refused shard is left to repair
	c.bootstrap(previous, current, current, previous)
	c.awaitHealthy()
	m := manifest{}
	fill := byte('a')
	for _, step := range []struct {
		node    int
		version version
		setting string
	}{
		{1, current, tlsOff},
		{2, current, tlsOff}, // the node before returns to plaintext towards it
		{0, current, tlsOff},
		{3, previous, tlsOff},
		{0, current, tlsOn},
		{3, current, tlsOn},
		{1, current, tlsOn},
	} {
		n := c.nodes[step.node]
		c.stop(syscall.SIGTERM, n)
		n.Env = slices.DeleteFunc(n.Env, func(kv string) bool { return kv == tlsOn || kv == tlsOff })
		n.Env = append(n.Env, step.setting)
		c.restart(step.version, n)
		c.awaitHealthy()
		for _, gateway := range c.nodes {
			fill++
			c.checkPlaintext(m, gateway, fill)
		}
	}
	c.verifyShards(m)
}

func (n *node) allowsPlaintext() bool { return slices.Contains(n.Env, tlsOff) }

// checkPlaintext writes and reads objects of one repeated byte, which is then also every byte of their parity. It expects
// that byte on the internode port of exactly those nodes with which the gateway may use plaintext.
func (c *testCluster) checkPlaintext(m manifest, gateway *node, fill byte) {
	t := c.t
	var taps []func() bool
	for _, n := range c.nodes {
		taps = append(taps, tap(t, netip.MustParseAddrPort(n.Internode()), fill))
	}
	w := m.writer(t, gateway, bucketName(0))
	for _, size := range []int{100_000, fileSize} { // in a small read, and in frames
		key, data := fmt.Sprint(fill, "-", size), bytes.Repeat([]byte{fill}, size)
		_, err := gateway.s3.PutObject(t.Context(), &s3.PutObjectInput{Bucket: w.bucket, Key: &key, Body: bytes.NewReader(data)},
			func(o *s3.Options) { o.RetryMaxAttempts = 1 })
		must.Succeed(t, err)
		w.record(key, digest(data))
		must.Succeed(t, w.Objects[key].verify(t, gateway, *w.bucket, key))
	}
	var state []string
	for _, n := range c.nodes {
		state = append(state, fmt.Sprintf("%s (%s, plaintext %t)", n.Name, n.version, n.allowsPlaintext()))
	}
	for i, n := range c.nodes {
		want := n != gateway && gateway.allowsPlaintext() && n.allowsPlaintext()
		if got := taps[i](); got != want {
			t.Errorf("plaintext between %s and %s: %t, want %t, with %s", gateway.Name, n.Name, got, want, strings.Join(state, ", "))
		}
	}
}

// tap watches the packets to and from a port, in the test's own network namespace. The result ends that, and reports
// whether a packet had a run of the byte fill. The kernel does the search, so a full buffer cannot hide a match.
func tap(t *testing.T, port netip.AddrPort, fill byte) (seen func() bool) {
	const (
		source, destination, ports = 12, 16, 20 // offsets in an IPv4 packet without options
		cells                      = 1000       // past the headers of a frame
	)
	host, run := binary.BigEndian.Uint32(port.Addr().AsSlice()), uint32(fill)*0x01010101
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: source, Size: 4},
		bpf.JumpIf{Val: host, SkipFalse: 2},
		bpf.LoadAbsolute{Off: ports, Size: 2},
		bpf.JumpIf{Val: uint32(port.Port()), SkipTrue: 4},
		bpf.LoadAbsolute{Off: destination, Size: 4},
		bpf.JumpIf{Val: host, SkipFalse: 7},
		bpf.LoadAbsolute{Off: ports + 2, Size: 2},
		bpf.JumpIf{Val: uint32(port.Port()), SkipFalse: 5},
		bpf.LoadAbsolute{Off: cells, Size: 4},
		bpf.JumpIf{Val: run, SkipFalse: 3},
		bpf.LoadAbsolute{Off: cells + 4, Size: 4},
		bpf.JumpIf{Val: run, SkipFalse: 1},
		bpf.RetConstant{Val: 1},
		bpf.RetConstant{Val: 0},
	})
	must.Succeed(t, err)
	var filter []unix.SockFilter
	for _, i := range program {
		filter = append(filter, unix.SockFilter{Code: i.Op, Jt: i.Jt, Jf: i.Jf, K: i.K})
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0) // it receives nothing until Bind
	must.Succeed(t, err)
	must.Succeed(t, unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}))
	ipv4 := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP))
	must.Succeed(t, unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: ipv4}))
	return func() bool {
		defer unix.Close(fd)
		_, _, err := unix.Recvfrom(fd, make([]byte, 1), unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return false
		}
		must.Succeed(t, err)
		return true
	}
}
