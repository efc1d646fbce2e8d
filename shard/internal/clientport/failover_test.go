package clientport_test

import (
	"errors"
	"maps"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/shard/adapter"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
)

func ip(t *testing.T, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", command, err, out)
		}
	}
}

func TestRouteFromFindsEachPortsOwnRoute(t *testing.T) {
	addRoutes(t)
	ip(t, "addr add 10.3.0.1/24 dev port1", "addr add fd01::1/64 dev port0 nodad", "addr add fd03::1/64 dev port1 nodad",
		"route add 10.50.0.0/16 via 10.2.0.254 metric 101", "route add 10.50.0.0/16 via 10.3.0.254 metric 102",
		"route add 10.60.0.0/16 via 10.2.0.254",
		"route add 10.70.0.0/16 nexthop via 10.2.0.254 nexthop via 10.3.0.254",
		"rule add from 10.3.0.1 lookup 300", "route add 10.80.0.0/12 via 10.3.0.254 table 300",
		"route add fd50::/32 via fd01::fe", "route add fd60::/32 via fd01::fe",
		"-6 rule add from fd03::1 lookup 300", "route add fd50::/32 via fd03::fe table 300")
	t.Cleanup(func() { ip(t, "rule del lookup 300", "-6 rule del lookup 300") })
	const main = 254
	for _, c := range []struct {
		source, dest string
		table        uint32 // 0: no route
		bits         int
	}{
		{"10.2.0.1", "10.50.0.9", main, 16}, {"10.3.0.1", "10.50.0.9", main, 16},
		{"10.2.0.1", "10.60.0.9", main, 16}, {"10.3.0.1", "10.60.0.9", 0, 0},
		{"10.2.0.1", "10.70.0.9", main, 16}, {"10.3.0.1", "10.70.0.9", main, 16},
		{"10.2.0.1", "10.80.0.9", 0, 0}, {"10.3.0.1", "10.80.0.9", 300, 12},
		{"10.2.0.1", "10.2.0.9", main, 24}, {"10.3.0.1", "10.2.0.9", 0, 0},
		{"10.2.0.77", "10.50.0.9", 0, 0},
		{"fd01::1", "fd50::9", main, 32}, {"fd03::1", "fd50::9", 300, 32}, {"fd03::1", "fd60::9", 0, 0},
	} {
		source, dest := netip.MustParseAddr(c.source), netip.MustParseAddr(c.dest)
		testwait.Until(t, "the kernel to install "+c.source, func() bool { // it adds IPv6 addresses in the background
			_, err := adapter.RouteFrom(source, dest)
			return err == nil || c.table == 0 || source.Is4()
		})
		if got, err := adapter.RouteFrom(source, dest); (err != nil) != (c.table == 0) || got.Table != c.table || got.Bits != c.bits {
			t.Errorf("%+v: %+v, %v", c, got, err)
		}
	}
}

// portsThatServe returns the ports that carry n exchanges with a client.
func (s *server) portsThatServe(c client, n int) []string {
	used := map[string]bool{}
	for range n {
		used[s.wire(c).Requester.Device] = true
	}
	return slices.Sorted(maps.Keys(used))
}

func TestAPortWithoutARouteNeverStandsIn(t *testing.T) {
	addRoutes(t)
	eachTransport(t, func(t *testing.T, transport string) {
		s, c := openServer(t, transport, dc.Config{}, ethernet, ethernetTwin).awaitUp(), roceClient("10.2.0.9")
		setFaults(t, "error write 12 1")
		if err := s.serve(c); !errors.Is(err, verbs.StatusRetryExceeded) {
			t.Fatalf("%v, expected no answer", err)
		}
		if got := s.portsThatServe(c, 8); !slices.Equal(got, []string{ethernet}) {
			t.Errorf("%v served a client that only %s reaches", got, ethernet)
		}
	})
}

func TestAPortThatCannotResolveAClientCostsNoRequest(t *testing.T) {
	addRoutes(t)
	eachTransport(t, func(t *testing.T, transport string) {
		paths := dc.NewPathHealth(nil)
		s, c := openServer(t, transport, dc.Config{Paths: paths}, ethernet, ethernetTwin).awaitUp(), roceClient("10.1.0.9")
		setFaults(t, "noroute any 1 -1 "+ethernet)
		testwait.Until(t, "a request to pick the port", func() bool {
			if got := s.wire(c).Requester.Device; got != ethernetTwin {
				t.Fatalf("%s served", got)
			}
			return paths.Report(ethernet+":1").NoAnswers > 0
		})

		setFaults(t, "noroute any 1 -1")
		if err := s.serve(roceClient("10.2.0.9")); !errors.Is(err, dc.ErrUnreachable) {
			t.Errorf("with no port left: %v", err)
		}
		if transport == "dc" {
			return // a DC client finds a useless port with a probe, which needs no connection
		}
		before := paths.Report(ethernetTwin + ":1").NoAnswers
		if err := s.serve(roceClient("10.1.0.9")); err == nil || paths.Report(ethernetTwin+":1").NoAnswers != before {
			t.Errorf("a client that no port resolves got %v, and counted against a port", err)
		}
	})
}

func TestARetestResolvesTheClientAgain(t *testing.T) {
	addRoutes(t)
	paths := clientport.NewHealth(time.Millisecond, nil)
	s, c := openServer(t, "dc", dc.Config{Paths: paths}, ethernet, ethernetTwin).awaitUp(), roceClient("10.1.0.9")
	setFaults(t, "noroute any 1 -1 "+ethernet)
	testwait.Until(t, "a second lookup", func() bool {
		check(t, s.serve(c))
		return paths.Report(ethernet+":1").NoAnswers >= 2
	})
	if lookups := s.dc.Stats().Unreachable; lookups < 2 {
		t.Errorf("%d failed lookups counted as two failures of the path", lookups)
	}
}

func TestAnUnreachableClientLeavesInitiatorsAndStagingMemoryToOthers(t *testing.T) {
	const burst = 12 // more than there are initiators or slots
	eachTransport(t, func(t *testing.T, transport string) {
		s := openServer(t, transport, dc.Config{Timeout: 20}, ethernet).awaitUp() // the adapter retries for 30 s
		setFaults(t, "blackhole any 0 -1 "+ethernetTwin)
		results := make(chan error, burst)
		for i := range int64(burst) {
			go func() { results <- s.serve(client{device: ethernetTwin, address: "10.1.0.2"}) }()
			testwait.Until(t, "a transfer to begin", func() bool { return s.transfers() > i })
		}
		testwait.Until(t, "the burst to take its share", func() bool {
			all, free := s.staging.Bytes()
			return free <= all/4
		})
		err := s.serve(roceClient("10.1.0.9"))
		if ended := len(results); err != nil || ended > 0 {
			t.Errorf("another client got %v, after %d transfers of the burst had ended", err, ended)
		}
		check(t, double.SetFaults(double.Need(t)))
		for range burst {
			if err := <-results; err != nil {
				t.Errorf("after healing: %v", err)
			}
		}
	})
}

func (s *server) transfers() int64 {
	if s.dc != nil {
		return s.dc.Stats().Leases
	}
	return s.rc.Stats().Transfers
}
