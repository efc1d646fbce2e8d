package condition

import (
	"strconv"

	"github.com/dustin/go-humanize/english"

	"objstore/admin"
)

// rdmaMTUNotices names the nodes whose ports for clients have another RDMA MTU than the others'.
//
// DC does not negotiate the MTU, so a client can match only some of those nodes. RC does, so ports
// without DC and the rails between nodes may differ. No client uses both link layers on one port, so
// each layer is compared separately.
func (a *advisor) rdmaMTUNotices() (notices []finding) {
	for _, layer := range []string{"Ethernet", "InfiniBand"} {
		nodes := a.groupBy(func(r Report) (string, bool) {
			mtus := dcMTUs(r.S3RDMA.Ports, layer)
			return english.WordSeries(mtus, "and"), len(mtus) > 0
		})
		if len(nodes) < 2 {
			continue
		}
		text := "the RDMA MTU of the " + layer + " ports differs between nodes: " +
			a.listValues(nodes, func(_ int, mtus string) string { return mtus })
		notices = append(notices, notice(admin.KindSettingsDiffer, "RDMA MTU", text,
			say("DC needs the same MTU on all nodes and clients; ibv_devinfo shows it as active_mtu.")))
	}
	return notices
}

// dcMTUs returns the distinct MTUs of the ports with DC, in order. A port that is down has its last
// MTU, and one that has never been up has none.
func dcMTUs(ports []admin.S3RDMAPort, layer string) (texts []string) {
	mtus := map[int]bool{}
	for _, p := range ports {
		if p.Initiators > 0 && p.MTUBytes > 0 && p.Link != nil && p.Link.Layer == layer {
			mtus[p.MTUBytes] = true
		}
	}
	for _, mtu := range sortedKeys(mtus) {
		texts = append(texts, strconv.Itoa(mtu))
	}
	return texts
}
