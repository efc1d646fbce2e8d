package clientport_test

import (
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/shard/adapter"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
	"objstore/shard/rc"
)

// The emulated devices.
const (
	ethernet       = "mlx5_0" // several addresses; its second port has none
	ethernetTwin   = "mlx5_1" // in the same subnet
	ethernetClient = "mlx5_2"
	infiniBand     = "mlx5_3"
	infiniBandVF   = "mlx5_4" // requires a GRH
	ibClient       = "mlx5_5"
)

func TestMain(m *testing.M) {
	os.Exit(double.Main(m, strings.Join([]string{
		ethernet + "@10.1.0.1+10.2.0.1+fd00::1/numa=0", ethernet + ":2@", ethernetTwin + "@10.1.0.2", ethernetClient + "@10.1.0.9+10.2.0.9+fd00::9",
		infiniBand + "@/lid=3/pkeys=0x7fff+0x8011+0x8012", infiniBandVF + "@/lid=4/pkeys=0x7fff+0x8012/grh", ibClient + "@/lid=5/pkeys=0x0012",
	}, ",")))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func setFaults(t *testing.T, lines ...string) {
	t.Helper()
	dir := double.Need(t)
	check(t, double.SetFaults(dir, lines...))
	t.Cleanup(func() { check(t, double.SetFaults(dir)) })
}

func eachTransport(t *testing.T, test func(t *testing.T, transport string)) {
	t.Helper()
	double.Need(t)
	for _, transport := range []string{"dc", "rc"} {
		t.Run(transport, func(t *testing.T) { test(t, transport) })
	}
}

// server is a fabric of either transport.
type server struct {
	t       *testing.T
	dc      *dc.Fabric
	rc      *rc.Fabric
	staging *dc.Staging
}

func openServer(t *testing.T, transport string, cfg dc.Config, devices ...string) *server {
	t.Helper()
	cfg.Initiators = 2
	cfg.StagingBytes = 8 << 20
	cfg.RetryPause = 50 * time.Millisecond
	for _, d := range devices {
		cfg.Ports = append(cfg.Ports, dc.Port{Device: d})
	}
	s := &server{t: t}
	var err error
	if transport == "dc" {
		s.dc, err = dc.Open(t.Context(), cfg, func(dc.Event) {})
		check(t, err)
		s.staging = s.dc.Staging()
		t.Cleanup(func() { check(t, s.dc.Close()) })
		return s
	}
	s.staging, err = dc.NewStaging(cfg.StagingBytes)
	check(t, err)
	s.rc, err = rc.Open(t.Context(), rc.Config{Ports: cfg.Ports, Classes: cfg.Classes, PKey: cfg.PKey, EthernetOnly: cfg.EthernetOnly,
		RetryPause: cfg.RetryPause, Timeout: cfg.Timeout, Paths: cfg.Paths}, s.staging, func(dc.Event) {})
	check(t, err)
	t.Cleanup(func() {
		check(t, s.rc.Close())
		check(t, s.staging.Close())
	})
	return s
}

type portStatus struct {
	name, why string
	test      dc.SelfTest
}

func (s *server) ports() (out []portStatus) {
	if s.dc != nil {
		for _, r := range s.dc.Stats().Rails {
			out = append(out, portStatus{r.Name, r.Why, r.SelfTest})
		}
		return out
	}
	for _, r := range s.rc.Stats().Rails {
		out = append(out, portStatus{r.Name, r.Why, r.SelfTest})
	}
	return out
}

func (s *server) awaitUp() *server {
	s.t.Helper()
	testwait.Until(s.t, "all ports to serve", func() bool { return !slices.ContainsFunc(s.ports(), func(p portStatus) bool { return p.why != "" }) })
	return s
}

// client says where a client's memory is.
type client struct {
	device, address string
	grh             bool
}

func roceClient(address string) client { return client{device: ethernetClient, address: address} }

// serve moves verified bytes to and from a client.
func (s *server) serve(c client) error {
	t := s.t
	lib, err := verbs.Load()
	check(t, err)
	dev, err := lib.Open(c.device)
	check(t, err)
	port, err := dev.Port(1)
	check(t, err)
	source, err := dev.FindGID(1, verbs.GIDFromAddr(netip.MustParseAddr(c.address)), adapter.KindOf(port))
	check(t, err)
	check(t, dev.Close())
	path := verbs.Path{Port: 1, GIDIndex: source.Index, Global: c.grh || port.LID == 0}
	began := time.Now().Add(patience.Limit) // deadlines are not under test
	var l clientport.Loopback
	return l.Run(lib, c.device, func() error {
		window := dc.Window{Addr: l.MR.Addr(0), Size: clientport.TestBytes, Key: l.MR.RKey()}
		if s.dc != nil {
			direct, err := lib.Direct()
			check(t, err)
			target, err := direct.CreateDCT(l.PD, verbs.DCTConfig{CQ: l.CQ, Access: clientport.RemoteAccess, Key: dc.DefaultKey, Path: path, MTU: port.ActiveMTU})
			check(t, err)
			l.Own(target)
			spec := dc.Spec{Peer: dc.Peer{GID: source.GID, LID: port.LID, Global: path.Global, Target: target.Num()}, Window: window, Began: began}
			return l.Exchange(func() (io.ReadWriteCloser, error) { return s.dc.Lease(t.Context(), spec) })
		}
		qp, err := l.PD.CreateQP(verbs.QPConfig{SendCQ: l.CQ, RecvCQ: l.CQ, SendWR: 1, RecvWR: 1, SendSGE: 1})
		check(t, err)
		l.Own(qp)
		conn, side, err := s.rc.Connect(t.Context(), rc.Side{GID: source.GID, LID: port.LID, Global: c.grh, QPN: qp.Num(), MTU: port.ActiveMTU, RdAtomic: 1})
		if err != nil {
			return err
		}
		defer conn.Retire(io.EOF)
		path.DGID = side.GID
		path.DLID = side.LID
		path.Global = path.Global || side.Global
		path.TrafficClass, path.SL = side.TrafficClass, side.ServiceLevel
		check(t, qp.Init(verbs.InitAttr{Port: 1, Access: clientport.RemoteAccess}))
		check(t, qp.RTR(verbs.RTRAttr{Path: path, MTU: side.MTU, DestQPN: side.QPN, RecvPSN: side.PSN, MaxDestRdAtomic: 1}))
		_, err = qp.PostRecv(verbs.RecvWR{})
		check(t, err)
		return l.Exchange(func() (io.ReadWriteCloser, error) { return conn.Begin(t.Context(), window, began) })
	})
}

// wire serves a client and returns the last request as the device saw it.
func (s *server) wire(c client) double.Access {
	s.t.Helper()
	check(s.t, s.serve(c))
	seen, err := double.Accesses(double.Need(s.t))
	check(s.t, err)
	return seen[len(seen)-1]
}
