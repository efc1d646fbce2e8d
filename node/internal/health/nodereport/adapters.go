package nodereport

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"objstore/admin"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

const maxPKeys = 128 // entries read of a port's table

// adapters lists the devices of libibverbs. It opens each one briefly, as ibv_devinfo does.
func (m *Machine) adapters() ([]admin.Adapter, error) {
	list := []admin.Adapter{}
	if m.lib == nil {
		var err error
		if m.lib, err = verbs.Load(); err != nil {
			return list, err
		}
	}
	devices, err := m.lib.Devices()
	if err == nil && len(devices) == 0 {
		err = verbs.ErrNoDevice
	}
	for _, d := range devices {
		board, _ := os.ReadFile(filepath.Join(verbs.SysfsRoot(), "class/infiniband", d.Name, "board_id")) // not every driver has one
		a := admin.Adapter{Name: d.Name, Emulated: d.Soft || verbs.EmulatedSysfs(), Driver: d.Driver, GUID: fmt.Sprintf("%016x", d.GUID),
			Board: strings.TrimSpace(string(board)), Transport: d.Transport.String(), NUMANode: d.NUMANode}
		a.Error = message(queryDevice(m.lib, &a))
		list = append(list, a)
	}
	return list, err
}

func queryDevice(lib *verbs.Library, a *admin.Adapter) error {
	device, err := lib.Open(a.Name)
	if err != nil {
		return err
	}
	l := device.Limits()
	a.Firmware, a.Part = l.Firmware, fmt.Sprintf("%04x:%04x", l.VendorID, l.VendorPart)
	a.Limits = map[string]uint64{
		"max_mr_size": l.MaxMRSize, "page_size_cap": l.PageSizes, "max_qp": uint64(l.MaxQP), "max_qp_wr": uint64(l.MaxQPWR),
		"max_sge": uint64(l.MaxSGE), "max_sge_rd": uint64(l.MaxSGERead), "max_cq": uint64(l.MaxCQ), "max_cqe": uint64(l.MaxCQE),
		"max_mr": uint64(l.MaxMR), "max_pd": uint64(l.MaxPD), "max_qp_rd_atom": uint64(l.MaxQPRdAtom),
		"max_qp_init_rd_atom": uint64(l.MaxQPInitRdAtom), "num_comp_vectors": uint64(l.Vectors),
	}
	for number := 1; number <= l.Ports; number++ {
		port := admin.AdapterPort{Number: number, Counters: map[string]uint64{}}
		port.Error = message(errors.Join(queryPort(device, &port), readCounters(a.Name, &port)))
		a.Ports = append(a.Ports, port)
	}
	return device.Close()
}

func queryPort(device *verbs.Device, out *admin.AdapterPort) error {
	p, err := device.Port(out.Number)
	if err != nil {
		return err
	}
	out.State = p.State.String()
	out.LinkLayer = p.LinkLayer.String()
	out.Mbps = p.Mbps
	out.ActiveMTUBytes, out.MaxMTUBytes = p.ActiveMTU.Bytes(), p.MaxMTU.Bytes()
	out.LID = p.LID
	out.SMLID = p.SMLID
	out.GRHRequired = p.GRHRequired
	gids, err := device.GIDs(out.Number)
	for _, g := range gids {
		out.GIDs = append(out.GIDs, strings.TrimSpace(g.String()))
	}
	for index := range min(p.PKeys, maxPKeys) {
		key, keyErr := device.PKey(out.Number, index)
		if keyErr != nil {
			return errors.Join(err, keyErr)
		}
		if key&0x7fff != 0 { // the top bit is the kind of membership
			out.PKeys = append(out.PKeys, fmt.Sprintf("0x%04x", key))
		}
	}
	return err
}

func readCounters(device string, out *admin.AdapterPort) error {
	port, portErr := verbs.PortCounters(device, out.Number)
	driver, driverErr := verbs.HWCounters(device, out.Number)
	maps.Copy(out.Counters, port)
	maps.Copy(out.Counters, driver)
	return errors.Join(portErr, driverErr)
}

// message returns err's text, or "" for nil.
func message(err error) string {
	if err == nil {
		return ""
	}
	return oerr.Message(err)
}
