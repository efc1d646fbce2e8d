package fabric

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

var errUnknownCommand = errors.New("the model does not know this command")

func (f *fixture) fileText(name string) string {
	if file := f.files[name]; file != nil {
		return strings.TrimSpace(string(file.Data))
	}
	return ""
}

func (f *fixture) netFile(iface, name string) string {
	return f.fileText("sys/class/net/" + iface + "/" + name)
}

// shell applies a line of commands to the fixture, as the tools would. It stops at the first error.
func (f *fixture) shell(line string) error {
	line, _, _ = strings.Cut(line, " #")
	for command := range strings.SplitSeq(line, ";") {
		if err := f.command(strings.Fields(command)); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	return nil
}

func (f *fixture) command(w []string) error {
	on := func(iface string, change func(*nic) error) error {
		n := loadNIC(f, iface)
		if n.driver == "" {
			return errors.New("EOPNOTSUPP: not a physical interface")
		}
		defer n.store(f)
		return change(n)
	}
	switch {
	case len(w) > 0 && strings.HasPrefix(w[0], "OBJ_"):
		f.environ = append(f.environ, w...)
		return nil
	case len(w) < 4:
		return errUnknownCommand
	case w[0] == "dcb" && w[3] == "dev":
		return on(w[4], func(n *nic) error { return f.dcbTool(n, w[1]+" "+w[2], w[5:]) })
	case w[0] == "mlnx_qos" && w[1] == "-i":
		return on(w[2], func(n *nic) error { return f.mlnxQoS(n, w[3:]) })
	case w[0] == "ethtool":
		return on(w[2], func(n *nic) error { return f.ethtool(n, w[1]+" "+strings.Join(w[3:], " ")) })
	case w[0] == "echo" && w[2] == ">" && len(w) == 4:
		return f.writeSysfs(strings.TrimPrefix(w[3], "/"), w[1])
	case w[0] == "ip" && w[1] == "link" && w[2] == "set":
		return f.ipLink(w[3], w[4:])
	case w[0] == "sysctl" && w[1] == "-w":
		var errs []error
		for _, assignment := range w[2:] {
			name, value, _ := strings.Cut(assignment, "=")
			errs = append(errs, f.writeSysfs("proc/sys/"+strings.ReplaceAll(name, ".", "/"), value))
		}
		return errors.Join(errs...)
	case w[0] == "setpci" && w[1] == "-s":
		return f.setpci(w[2], w[3])
	}
	return errUnknownCommand
}

// assign applies the array parameters of dcb(8), "NAME all:VALUE INDEX:VALUE…", to the named arrays.
func assign(args []string, arrays map[string][]int) error {
	var array []int
	for _, arg := range args {
		key, value, isPair := strings.Cut(arg, ":")
		if !isPair {
			array = arrays[arg]
		}
		if array == nil {
			return errUnknownCommand
		}
		for i := range array {
			if isPair && (key == "all" || list(key)[0] == i) {
				array[i] = toolValues(value)[0]
			}
		}
	}
	return nil
}

func toolValues(text string) []int {
	return list(strings.NewReplacer("off", "0", "on", "1", "strict", "0", "ets", "2").Replace(text))
}

func (f *fixture) dcbTool(n *nic, verb string, args []string) error {
	ets := n.ets.clone()
	pfc := slices.Clone(n.pfc)
	of := slices.Clone(n.bufferOf)
	sizes := slices.Clone(n.sizes)
	switch line := verb + " " + strings.Join(args, " "); {
	case line == "dcbx set host ieee":
		return n.setDCBX(0x09)
	case line == "apptrust set order dscp" && f.said[n.name+" trust"] != "":
		return f.kernel(n.name + " trust 5")
	case line == "maxrate set tc-maxrate all:0":
		return f.kernel(n.name + " maxrate 0,0,0,0,0,0,0,0")
	case line == "ets set willing off":
		ets.willing = false
		return n.setETS(ets)
	case verb == "ets set":
		return errors.Join(assign(args, map[string][]int{"prio-tc": ets.class, "tc-tsa": ets.tsa, "tc-bw": ets.bw}), n.setETS(ets))
	case verb == "pfc set":
		return errors.Join(assign(args, map[string][]int{"prio-pfc": pfc}), n.setPFC(pfc))
	case verb == "buffer set":
		return errors.Join(assign(args, map[string][]int{"prio-buffer": of, "buffer-size": sizes}), n.setBuffers(of, sizes))
	case strings.HasPrefix(verb, "app ") && len(args) == 2:
		return dcbApp(n, verb, args[0], list(strings.ReplaceAll(args[1], ":", ",")))
	}
	return errUnknownCommand
}

func dcbApp(n *nic, verb, selector string, entry []int) error {
	dscp, prio := entry[0], entry[1]
	old, listed := n.dscp[dscp]
	switch {
	case selector != "dscp-prio": // mlx5e_dcbnl_ieee_setapp, ice_dcbnl_setapp
		return errors.New("EINVAL: only DSCP entries are supported")
	case verb == "app del":
		return n.deleteDSCP(dscp, prio)
	case verb == "app add", verb == "app replace" && !listed:
		return n.addDSCP(dscp, prio)
	case verb != "app replace":
		return errUnknownCommand
	case old == prio:
		return nil
	}
	return errors.Join(n.addDSCP(dscp, prio), n.deleteDSCP(dscp, old)) // iproute2, dcb_cmd_app_replace
}

// mlnxQoS follows python/mlnx_qos of mlnx-tools.
func (f *fixture) mlnxQoS(n *nic, args []string) error {
	var options, values []string
	for pair := range slices.Chunk(args, 2) {
		options, values = append(options, pair[0]), append(values, pair[1])
	}
	switch option := strings.Join(options, " "); {
	case option == "-d" && values[0] == "os":
		return n.setDCBX(n.dcbx | 0x01)
	case option == "--pfc":
		return n.setPFC(list(values[0]))
	case option == "--trust" && f.netFile(n.name, "qos/trust") != "":
		return f.writeSysfs("sys/class/net/"+n.name+"/qos/trust", values[0])
	case option == "--trust" && values[0] == "dscp":
		if len(n.dscp) == 0 {
			n.dscp = dscpEntries("default")
		}
		return nil
	case option == "--dscp2prio":
		return dcbApp(n, "app add", "dscp-prio", list(strings.TrimPrefix(values[0], "set,")))
	case option == "--prio2buffer --buffer_size":
		return n.setBuffers(list(values[0]), list(values[1]))
	case option == "--prio_tc --tsa --tcbw":
		return n.setETS(etsConfig{class: list(values[0]), tsa: toolValues(values[1]), bw: list(values[2])})
	}
	return errUnknownCommand
}

func (f *fixture) ethtool(n *nic, args string) error {
	switch args {
	case "-A autoneg off rx off tx off":
		return n.disablePause(false)
	case "-A rx off tx off":
		return n.disablePause(n.autoneg)
	case "--set-tunable pfc-prevention-tout auto":
		return f.kernel(n.name + " storm 100")
	case "--set-priv-flags fw-lldp-agent off":
		if f.said[n.name+" flag fw-lldp-agent"] == "on" { // ice_init_pf_dcb
			n.resetICE()
			n.dcbx = 0x09
		}
		return f.kernel(n.name + " flag fw-lldp-agent off")
	}
	return errUnknownCommand
}

func (f *fixture) writeSysfs(name, value string) error {
	switch dir, file := path.Split(name); {
	case f.files[name] == nil:
		return errors.New("ENOENT")
	case file == "traffic_class" && list(value)[0] < 0: // NVIDIA's mlx5/main_ext.c, traffic_class_store and _show
		value = ""
	case file == "traffic_class":
		value = "Global tclass=" + value
	case file == "nr_hugepages": // the total, pages in use included
		used := list(f.fileText(name))[0] - list(f.fileText(dir + "free_hugepages"))[0]
		value += fmt.Sprintf("\n%sfree_hugepages = %d", dir, max(list(value)[0]-used, 0))
	}
	return f.tree(name + " = " + value)
}

func (f *fixture) ipLink(iface string, args []string) error {
	parent, _, isVLAN := strings.Cut(iface, ".")
	switch {
	case len(args) == 2 && args[0] == "mtu":
		if isVLAN && list(args[1])[0] > list(f.netFile(parent, "mtu"))[0] {
			return errors.New("ERANGE: above the parent's MTU")
		}
		return f.writeSysfs("sys/class/net/"+iface+"/mtu", args[1])
	case isVLAN && len(args) == 4 && strings.Join(args[:3], " ") == "type vlan egress":
		name := "proc/net/vlan/" + iface
		f.files[name].Data = []byte(f.fileText(name) + " " + args[3] + "\n")
		return nil
	}
	return errUnknownCommand
}

// setpci writes a masked word of the PCI Express capability, which is the first one in the fixtures.
func (f *fixture) setpci(address, assignment string) error {
	var offset, value, mask uint16
	if _, err := fmt.Sscanf(assignment, "CAP_EXP+%x.w=%x:%x", &offset, &value, &mask); err != nil {
		return errUnknownCommand
	}
	config := f.files[faultFS{f}.resolve("sys/bus/pci/devices/"+address+"/config")].Data
	word := config[uint16(config[0x34])+offset:]
	binary.LittleEndian.PutUint16(word, binary.LittleEndian.Uint16(word)&^mask|value&mask)
	return nil
}
