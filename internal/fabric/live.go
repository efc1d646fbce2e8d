package fabric

import (
	"context"
	"os"
	"time"

	"github.com/safchain/ethtool"

	"objstore/internal/verbs"
)

// Live is the machine that this process runs on, without verbs.
func Live() System {
	name, err := os.Hostname()
	if err != nil {
		name = "localhost"
	}
	return System{Root: LiveRoot(), Kernel: liveKernel{}, LLDP: liveListener{}, Now: time.Now, Name: name, Addresses: liveAddresses}
}

// liveKernel opens a descriptor for each question: there are few, and none is left behind.
type liveKernel struct{}

func (liveKernel) DCB(ctx context.Context, iface string, cmd uint8) ([]byte, error) {
	return askDCB(ctx, iface, cmd)
}

func withEthtool[T any](f func(*ethtool.Ethtool) (T, error)) (T, error) {
	e, err := ethtool.NewEthtool()
	if err != nil {
		var zero T
		return zero, err
	}
	defer e.Close()
	return f(e)
}

func (liveKernel) Driver(iface string) (DriverInfo, error) {
	return withEthtool(func(e *ethtool.Ethtool) (DriverInfo, error) {
		d, err := e.DriverInfo(iface)
		return DriverInfo{Driver: d.Driver, Version: d.Version, Firmware: d.FwVersion, Bus: d.BusInfo}, err
	})
}

func (liveKernel) Stats(iface string) (map[string]uint64, error) {
	return withEthtool(func(e *ethtool.Ethtool) (map[string]uint64, error) { return e.Stats(iface) })
}

func (liveKernel) Pause(iface string) (Pause, error) {
	return withEthtool(func(e *ethtool.Ethtool) (Pause, error) {
		p, err := e.GetPause(iface)
		return Pause{RX: p.RxPause != 0, TX: p.TxPause != 0, Autoneg: p.Autoneg != 0}, err
	})
}

func (liveKernel) StormTimeout(iface string) (uint16, error) { return verbs.StormTimeout(iface) }

func (liveKernel) PrivFlags(iface string) (map[string]bool, error) {
	return withEthtool(func(e *ethtool.Ethtool) (map[string]bool, error) { return e.PrivFlags(iface) })
}
