package rdmaport

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
)

func TestMain(m *testing.M) {
	os.Exit(double.Main(m, "mlx5_0@fd00::1+10.1.0.1,mlx5_0:2@,mlx5_1@/lid=3"))
}

// withIWARP adds an iWARP adapter, and one that has disappeared since it was listed.
type withIWARP struct{ *verbs.Library }

func (l withIWARP) Devices() ([]verbs.DeviceInfo, error) {
	devices, err := l.Library.Devices()
	return append(devices, verbs.DeviceInfo{Name: "siw0", Transport: verbs.TransportIWARP},
		verbs.DeviceInfo{Name: "gone0", Transport: verbs.TransportIB}), err
}

func TestScanListsEverySelectedPortWithItsAddressesOrAReason(t *testing.T) {
	double.Need(t)
	lib, err := verbs.Load()
	if err != nil {
		t.Fatal(err)
	}
	for want, says := range map[Name][]string{
		{}: {"mlx5_0:1 [10.1.0.1 fd00::1]", "mlx5_0:2 [] .*0 addresses fit", "mlx5_1:1 [fe80::",
			"siw0:1 [] siw0 speaks iWARP", `gone0:1 [] .*no device "gone0"`},
		{Device: "mlx5_0"}:                             {"mlx5_0:1 [10.1.0.1 fd00::1]", "mlx5_0:2 [] .*not link-local"},
		{Device: "mlx5_0", Number: 3}:                  {"mlx5_0:3 [] .*port"},
		{"mlx5_0", 1, netip.MustParseAddr("fd00::1")}:  {"mlx5_0:1@fd00::1 [fd00::1] <nil>"},
		{"mlx5_0", 1, netip.MustParseAddr("10.9.9.9")}: {"mlx5_0:1@10.9.9.9 [] .*name another; its table is: "},
	} {
		found := map[Name][]netip.Addr{}
		ports, err := Scan(withIWARP{lib}, want, func(dev *verbs.Device, p Port) error {
			entries, err := Addresses(dev, p.Name, p.Attr)
			for _, e := range entries {
				found[p.Name] = append(found[p.Name], e.GID.Addr())
			}
			return err
		})
		if err != nil || len(ports) != len(says) {
			t.Fatalf("%v: %v, %v; expected %d ports", want, ports, err, len(says))
		}
		for i, p := range ports {
			got := fmt.Sprint(p.Name, " ", found[p.Name], " ", p.Err)
			if begin, rest, _ := strings.Cut(says[i], ".*"); !strings.HasPrefix(got, begin) || !strings.Contains(got, rest) {
				t.Errorf("%v: got %q, expected %q", want, got, says[i])
			}
		}
	}
	if _, err := Scan(lib, Name{Device: "mlx5_9"}, func(*verbs.Device, Port) error { return nil }); !errors.Is(err, verbs.ErrNoDevice) {
		t.Errorf("an unknown device: %v", err)
	}
	if open := lib.Stats().Devices; open != 0 {
		t.Errorf("%d devices were left open", open)
	}
}
