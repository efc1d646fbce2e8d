package client

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
)

// The host has an InfiniBand adapter first, as many GPU hosts do.
func TestMain(m *testing.M) {
	const devices = "mlx5_0@/lid=5/rate=400,mlx5_1@10.1.0.1,mlx5_1:2@10.2.0.1+10.3.0.1,mlx5_2@10.4.0.1/nodc/rate=400,mlx5_3@10.5.0.1/rate=200"
	testenv.Clear()
	os.Exit(double.Main(m, devices, "10.1.0.1/24", "10.2.0.1/24", "10.3.0.1/24", "10.4.0.1/24", "10.5.0.1/24"))
}

func newTestClient(t *testing.T, cfg Config) *Client {
	t.Helper()
	double.Need(t)
	cfg.AccessKey, cfg.SecretKey = "a", "b"
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestAnUnknownDeviceIsNamedWithTheKnownOnes(t *testing.T) {
	err := newTestClient(t, Config{Endpoint: "http://10.1.0.9", Device: "mlx5_9"}).NoRDMA()
	if !errors.Is(err, verbs.ErrNoDevice) || !strings.Contains(err.Error(), `"mlx5_9"`) || !strings.Contains(err.Error(), "mlx5_3") {
		t.Errorf("got %v", err)
	}
}

func TestThePortFollowsTheRouteToTheEndpoint(t *testing.T) {
	for _, c := range []struct {
		cfg       Config
		adapter   string
		transport Transport
	}{
		{Config{Endpoint: "http://10.1.0.9"}, "mlx5_1 port 1, 10.1.0.1", TransportDC},
		{Config{Endpoint: "http://10.3.0.9"}, "mlx5_1 port 2, 10.3.0.1", TransportDC},
		{Config{Endpoint: "http://10.4.0.9"}, "mlx5_2 port 1, 10.4.0.1", TransportRC},
		{Config{Endpoint: "http://127.0.0.1"}, "mlx5_3 port 1, 10.5.0.1", TransportDC},
		{Config{Endpoint: "http://10.1.0.9", Device: "mlx5_0"}, "mlx5_0 port 1, fe80::", TransportDC},
		{Config{Endpoint: "http://10.3.0.9", Device: "mlx5_1", Port: 1, Transport: TransportRC}, "mlx5_1 port 1, 10.1.0.1", TransportRC},
		{Config{Endpoint: "http://10.1.0.9", Address: netip.MustParseAddr("10.2.0.1")}, "mlx5_1 port 2, 10.2.0.1", TransportDC},
		{Config{Endpoint: "http://10.1.0.9", Device: "mlx5_0", PKey: 0x8123}, "", TransportAny},
	} {
		got := newTestClient(t, c.cfg)
		if !strings.HasPrefix(got.Adapter(), c.adapter) || got.Transport() != c.transport {
			t.Errorf("%+v: %q by %s, %v", c, got.Adapter(), got.Transport(), got.NoRDMA())
		}
	}
}
