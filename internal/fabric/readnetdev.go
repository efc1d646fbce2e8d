package fabric

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// maxDepth bounds the walk from an interface to those below: a VLAN on a bond of VLANs is three.
const maxDepth = 4

// netdev reads one interface and what is below it.
func (s System) netdev(ctx context.Context, name string) (*Netdev, error) {
	return s.netdevAt(ctx, name, 0)
}

func (s System) netdevAt(ctx context.Context, name string, depth int) (*Netdev, error) {
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	if name == "" || strings.ContainsAny(name, "/\x00") || name == "." || name == ".." {
		return nil, fmt.Errorf("read interface name %q, expected the name of a network interface", name)
	}
	if depth > maxDepth {
		return nil, fmt.Errorf("interface %s is more than %d levels below the first", name, maxDepth)
	}
	dir := "sys/class/net/" + name
	if names := s.Root.Names(dir); !names.OK() {
		return nil, fmt.Errorf("network interface %s: %s", name, names.Reason())
	}
	n := &Netdev{Name: name, Kind: KindPhysical, State: s.Root.Text(dir + "/operstate"), MTU: s.Root.Int(dir + "/mtu"),
		Speed: s.Root.Int(dir + "/speed")}
	lower, err := s.lower(n, dir)
	if err != nil {
		return nil, err
	}
	for _, l := range lower {
		below, err := s.netdevAt(ctx, l, depth+1)
		if err != nil {
			return nil, err
		}
		n.Lower = append(n.Lower, below)
	}
	if len(n.Lower) == 0 {
		s.physical(ctx, n, dir)
	}
	return n, nil
}

// lower names the interfaces below and says what kind of interface this is.
func (s System) lower(n *Netdev, dir string) ([]string, error) {
	if slaves := s.Root.Text(dir + "/bonding/slaves"); slaves.OK() {
		n.Kind, n.Bond = KindBond, s.readBond(dir+"/bonding")
		if slaves.Value == "" {
			return nil, fmt.Errorf("bond %s has no slaves", n.Name)
		}
		return strings.Fields(slaves.Value), nil
	}
	uevent := s.Root.Text(dir + "/uevent")
	if !uevent.OK() || !strings.Contains(uevent.Value, "DEVTYPE=vlan") {
		return nil, nil
	}
	n.Kind = KindVLAN
	n.VLAN = s.vlan(n.Name)
	names := s.Root.Names(dir)
	for _, name := range names.Value {
		if below, ok := strings.CutPrefix(name, "lower_"); ok {
			return []string{below}, nil
		}
	}
	return nil, fmt.Errorf("VLAN %s: no lower_* in /%s, so the interface below is unknown", n.Name, dir)
}

// vlan reads /proc/net/vlan/NAME, which only root may: id and egress map.
func (s System) vlan(name string) *VLAN {
	v := &VLAN{}
	text := s.Root.Text("proc/net/vlan/" + name)
	v.Egress = then(text, func(t string) Reading[map[int]int] {
		egress := map[int]int{}
		for line := range strings.Lines(t) {
			if _, rest, ok := strings.Cut(line, "VID:"); ok {
				if f := strings.Fields(rest); len(f) > 0 {
					v.ID, _ = strconv.Atoi(f[0]) // a VLAN without a readable id is judged by its map all the same
				}
			}
			_, rest, ok := strings.Cut(line, "EGRESS priority mappings:")
			if !ok {
				continue
			}
			for _, pair := range strings.Fields(rest) {
				from, to, _ := strings.Cut(pair, ":")
				f, err1 := strconv.Atoi(from)
				p, err2 := strconv.Atoi(to)
				if err1 != nil || err2 != nil {
					return failed[map[int]int]("/proc/net/vlan/%s: read egress mapping %q, expected priority:PCP", name, pair)
				}
				egress[f] = p
			}
		}
		return measured(egress)
	})
	return v
}

// physical reads what only an interface with a driver has.
func (s System) physical(ctx context.Context, n *Netdev, dir string) {
	n.DCB = s.dcb(ctx, n.Name)
	n.DCBX = ask("dcbnl DCBX of "+n.Name, func() (uint8, error) {
		reply, err := s.Kernel.DCB(ctx, n.Name, cmdGetDCBX)
		if err != nil {
			return 0, err
		}
		return ParseDCBX(reply)
	})
	n.Driver = ask("ethtool driver of "+n.Name, func() (DriverInfo, error) { return s.Kernel.Driver(n.Name) })
	n.Pause = ask("ethtool pause of "+n.Name, func() (Pause, error) { return s.Kernel.Pause(n.Name) })
	n.PrivFlags = ask("ethtool flags of "+n.Name, func() (map[string]bool, error) { return s.Kernel.PrivFlags(n.Name) })
	n.Stats = ask("ethtool counters of "+n.Name, func() (map[string]uint64, error) { return s.Kernel.Stats(n.Name) })
	n.Storm = ask("ethtool pfc-prevention-tout of "+n.Name, func() (uint16, error) { return s.Kernel.StormTimeout(n.Name) })
	n.Trust = s.Root.Text(dir + "/qos/trust")
	n.ECN = s.ecn(dir)
	if s.LLDP == nil {
		n.Switch = Reading[Neighbour]{State: NotMeasured, Why: "LLDP was not listened for"}
	}
}

func ask[T any](what string, f func() (T, error)) Reading[T] {
	v, err := f()
	if err != nil {
		return missing[T](what, err)
	}
	return measured(v)
}

func (s System) dcb(ctx context.Context, iface string) Reading[DCB] {
	return ask("dcbnl of "+iface, func() (DCB, error) {
		reply, err := s.Kernel.DCB(ctx, iface, cmdIEEEGet)
		if err != nil {
			return DCB{}, err
		}
		return ParseDCB(reply)
	})
}

// ecn reads ecn/roce_{np,rp}/enable/0..7, which vendor drivers have.
func (s System) ecn(dir string) Reading[ECN] {
	var e ECN
	for i := range priorities {
		for _, side := range []struct {
			name string
			to   *bool
		}{{"np", &e.NP[i]}, {"rp", &e.RP[i]}} {
			v := s.Root.Int(fmt.Sprintf("%s/ecn/roce_%s/enable/%d", dir, side.name, i))
			if !v.OK() {
				return other[ECN](v)
			}
			*side.to = v.Value != 0
		}
	}
	return measured(e)
}
