package fabric

import (
	"path"
	"strconv"
	"strings"
)

const (
	pciDevices = "sys/bus/pci/devices"
	maxBridges = 8 // above a device that are looked at
)

// pci reads the slot that a device folder links to.
func (s System) pci(device string) PCI {
	p := PCI{Address: s.Root.Base(device)}
	if p.Address.OK() && strings.Count(p.Address.Value, ":") != 2 {
		p.Address = Reading[string]{State: Absent, Why: "/" + device + " is no PCI device"}
	}
	if !p.Address.OK() {
		why := p.Address
		return PCI{Address: why, Speed: why, MaxSpeed: why, IOMMU: why, Width: other[int64](why), MaxWidth: other[int64](why),
			NUMANode: other[int64](why), ReadReq: other[int64](why), Relaxed: other[bool](why),
			Redirect: other[[]string](why), AERErrors: other[map[string]int64](why)}
	}
	dir := pciDevices + "/" + p.Address.Value
	p.Speed, p.MaxSpeed = s.Root.Text(dir+"/current_link_speed"), s.Root.Text(dir+"/max_link_speed")
	p.Width, p.MaxWidth = s.Root.Int(dir+"/current_link_width"), s.Root.Int(dir+"/max_link_width")
	p.NUMANode = s.Root.Int(dir + "/numa_node")
	p.IOMMU = then(s.Root.Base(dir+"/iommu_group"), func(group string) Reading[string] {
		kind := s.Root.Text("sys/kernel/iommu_groups/" + group + "/type")
		if kind.State == Absent { // the group is there: there is an IOMMU
			return failed[string]("%s", kind.Why)
		}
		return kind
	})
	p.AERErrors = s.aer(dir)
	config := s.Root.Bytes(dir+"/config", configSpace)
	p.ReadReq = then(config, func(b []byte) Reading[int64] { return readRequest(dir, b) })
	if physical := s.Root.Bytes(dir+"/physfn/config", configSpace); physical.State != Absent {
		config = physical // the bit is reserved in a virtual function, which follows its physical function
	}
	p.Relaxed = then(config, func(b []byte) Reading[bool] { return relaxedOrdering(dir, b) })
	p.Redirect = s.redirect(dir)
	return p
}

// aer adds up the uncorrectable errors that the kernel counted.
func (s System) aer(dir string) Reading[map[string]int64] {
	out := map[string]int64{}
	for _, file := range []string{"aer_dev_fatal", "aer_dev_nonfatal"} {
		text := s.Root.Text(dir + "/" + file)
		if !text.OK() {
			return other[map[string]int64](text)
		}
		for line := range strings.Lines(text.Value) {
			name, count, _ := strings.Cut(strings.TrimSpace(line), " ")
			if n, err := strconv.ParseInt(strings.TrimSpace(count), 10, 64); err == nil && n > 0 && !strings.HasPrefix(name, "TOTAL") {
				out[strings.TrimPrefix(file, "aer_dev_")+" "+name] = n
			}
		}
	}
	return measured(out)
}

// redirect names the bridges above a device whose ACS sends peer-to-peer requests up to the root complex. The path of the
// device's folder, which the link in the bus's list shows, has them.
func (s System) redirect(link string) Reading[[]string] {
	target, err := s.Root.readLink(link)
	if err != nil {
		return missing[[]string]("/"+link, err)
	}
	out := []string{}
	above := strings.Split(path.Dir(target), "/")
	seen := 0
	for i := len(above) - 1; i >= 0 && seen < maxBridges; i-- {
		if strings.Count(above[i], ":") != 2 {
			break
		}
		seen++
		dir := pciDevices + "/" + above[i]
		config := s.Root.Bytes(dir+"/config", configSpace)
		if !config.OK() {
			return other[[]string](config)
		}
		if len(config.Value) < configSpace {
			return Reading[[]string]{State: Denied, Why: "/" + dir + "/config: only root reads more than the header"}
		}
		on, err := acsRedirect(config.Value)
		if err != nil {
			return failed[[]string]("/%s/config: %v", dir, err)
		}
		if on {
			out = append(out, above[i])
		}
	}
	return measured(out)
}
