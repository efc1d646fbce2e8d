package dns

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"objstore/internal/test/must"
)

// How a name server treats a query.
const (
	answering int32 = iota
	silent
	failing // SERVFAIL
	denying // NXDOMAIN
)

// nameServers are the two servers of the test's resolv.conf. They serve the same records.
type nameServers struct {
	records sync.Map // from a name to its []string
	modes   [2]atomic.Int32
}

// startNameServers replaces the resolver's configuration. The test must begin with testcluster.Isolate.
func startNameServers(t *testing.T, options string) *nameServers {
	own, err := os.Readlink("/proc/self/ns/mnt")
	must.Succeed(t, err)
	if parent, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", os.Getppid())); parent == own {
		t.Fatal("the test has no mount namespace of its own")
	}
	s := new(nameServers)
	conf := "search .\noptions " + options + "\n"
	for i := range s.modes {
		ip := fmt.Sprint("127.0.53.", i+1)
		conf += "nameserver " + ip + "\n"
		conn, err := net.ListenPacket("udp", ip+":53")
		must.Succeed(t, err)
		must.CloseAtCleanup(t, conn)
		go s.serve(conn, &s.modes[i])
	}
	must.Succeed(t, syscall.Mount(must.TempFile(t, conf), "/etc/resolv.conf", "", syscall.MS_BIND, ""))
	return s
}

func (s *nameServers) set(first, second int32) {
	s.modes[0].Store(first)
	s.modes[1].Store(second)
}

func (s *nameServers) publish(name string, ips ...string) { s.records.Store(name, ips) }

func (s *nameServers) serve(conn net.PacketConn, mode *atomic.Int32) {
	buf := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		current := mode.Load()
		if current == silent || query.Unpack(buf[:n]) != nil || len(query.Questions) != 1 {
			continue
		}
		if packet, err := s.reply(&query, current).Pack(); err == nil {
			_, _ = conn.WriteTo(packet, from) // the resolver asks again
		}
	}
}

func (s *nameServers) reply(query *dnsmessage.Message, mode int32) *dnsmessage.Message {
	q := query.Questions[0]
	reply := &dnsmessage.Message{Questions: query.Questions,
		Header: dnsmessage.Header{ID: query.ID, Response: true, RecursionAvailable: true}}
	ips, exists := s.records.Load(strings.TrimSuffix(q.Name.String(), "."))
	switch {
	case mode == failing:
		reply.RCode = dnsmessage.RCodeServerFailure
	case mode == denying || !exists:
		reply.RCode = dnsmessage.RCodeNameError
	default:
		for _, text := range ips.([]string) {
			header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
			if ip := netip.MustParseAddr(text); ip.Is4() && q.Type == dnsmessage.TypeA {
				reply.Answers = append(reply.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: ip.As4()}})
			} else if ip.Is6() && q.Type == dnsmessage.TypeAAAA {
				reply.Answers = append(reply.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AAAAResource{AAAA: ip.As16()}})
			}
		}
	}
	return reply
}
