package clientport_test

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
	"objstore/shard/rc"
)

func TestSelfTestMovesBytesBothWaysAndCountsNothing(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		before, err := double.Loopbacks(double.Need(t))
		check(t, err)
		s := openServer(t, transport, dc.Config{}, ethernet).awaitUp()
		after, err := double.Loopbacks(double.Need(t))
		check(t, err)
		moved := map[string]uint64{}
		for _, a := range after[len(before):] {
			moved[a.Transport+" "+a.Op] += a.Bytes
		}
		if min(moved[transport+" read"], moved[transport+" write"]) < clientport.TestBytes {
			t.Errorf("the device moved %v", moved)
		}
		all, _ := s.staging.Bytes()
		if s.dc != nil {
			if got := s.dc.Stats(); !reflect.DeepEqual(got, dc.Stats{Rails: got.Rails, StagingBytes: all, StagedFree: all, Mended: got.Mended}) {
				t.Errorf("counted %+v", got)
			}
		} else if got := s.rc.Stats(); got.Rails[0].Connections != 0 || !reflect.DeepEqual(got, rc.Stats{Rails: got.Rails, StagingBytes: all, StagingFree: all}) {
			t.Errorf("counted %+v", got)
		}
	})
}

func (s *server) expectSelfTestDecline() {
	s.t.Helper()
	testwait.Until(s.t, "the self-test to fail", func() bool { return s.ports()[0].test.Err != nil })
	if err := s.serve(roceClient("10.1.0.9")); !errors.Is(err, dc.ErrSelfTest) || !errors.Is(err, dc.ErrDown) {
		s.t.Fatalf("serving a client: %v, expected the self-test's failure", err)
	}
}

func TestAPortDeclinesUntilARetryPasses(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		setFaults(t, "error loopback 12 -1")
		s := openServer(t, transport, dc.Config{}, ethernet)
		s.expectSelfTestDecline()
		setFaults(t)
		check(t, s.awaitUp().serve(roceClient("10.1.0.9")))
	})
}

func TestAPortIsTestedAgainAfterAnOutage(t *testing.T) {
	for name, outage := range map[string][]string{"link": {"down any 0 -1 " + ethernet}, "device": {"fatal any 0 1", "gone any 0 -1"}} {
		t.Run(name, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, transport string) {
				s := openServer(t, transport, dc.Config{}, ethernet).awaitUp()
				setFaults(t, outage...)
				testwait.Until(t, "the outage", func() bool { return s.ports()[0].why != "" })
				setFaults(t, "lose loopback 0 -1")
				s.expectSelfTestDecline()
			})
		})
	}
}

func TestAPortWhoseAdapterFailsInServiceDeclinesUntilItWorksAgain(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		s := openServer(t, transport, dc.Config{}, ethernet).awaitUp()
		setFaults(t, "error any 4 -1", "error loopback 4 -1")
		if err := s.serve(roceClient("10.1.0.9")); !errors.Is(err, verbs.StatusLocalProtection) {
			t.Fatalf("serving a client: %v, expected the adapter's error", err)
		}
		s.expectSelfTestDecline()
		setFaults(t)
		check(t, s.awaitUp().serve(roceClient("10.1.0.9")))
	})
}

func TestAPortThatComesUpLaterIsTestedAndServes(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		setFaults(t, "down any 0 -1 "+ethernetTwin)
		s := openServer(t, transport, dc.Config{}, ethernetTwin)
		if p := s.ports()[0]; p.test != (dc.SelfTest{}) || p.why == "" {
			t.Errorf("while the link is down: %+v", p)
		}
		setFaults(t)
		check(t, s.awaitUp().serve(roceClient("10.1.0.9")))
	})
}

func TestAFailedPortLeavesTheOtherServing(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		setFaults(t, "lose loopback 0 -1 "+ethernet)
		s := openServer(t, transport, dc.Config{}, ethernet, ethernetTwin)
		testwait.Until(t, "the second port", func() bool { return s.ports()[1].test.Passed })
		for range 8 {
			if got := s.wire(roceClient("10.1.0.9")).Requester.Device; got != ethernetTwin {
				t.Fatalf("%s served", got)
			}
		}
	})
}

// staleStaging delivers WRITEs, but answers a READ with what was last written.
type staleStaging struct {
	bytes.Buffer
	target []byte
}

func (s *staleStaging) Close() error {
	copy(s.target, s.Bytes())
	return nil
}

func TestLoopbackDetectsAReadThatMovesNothingAndLeavesNothingOpen(t *testing.T) {
	double.Need(t)
	lib, err := verbs.Load()
	check(t, err)
	var l clientport.Loopback
	err = l.Run(lib, ethernet, func() error {
		stale := &staleStaging{target: l.MR.Bytes()}
		return l.Exchange(func() (io.ReadWriteCloser, error) { return stale, nil })
	})
	if err == nil || !strings.HasPrefix(err.Error(), "READ: ") {
		t.Errorf("%v, expected the READ to fail", err)
	}
	if left := lib.Stats(); left != (verbs.Stats{}) {
		t.Errorf("left open: %+v", left)
	}
}
