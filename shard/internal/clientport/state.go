package clientport

import (
	"maps"
	"slices"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/shard/adapter"
)

// Class says how packets are marked.
type Class struct {
	TrafficClass uint8  // DSCP<<2 | ECN
	ServiceLevel uint8  // 0 to 15
	Warning      string // why the class may be lossy; empty if no problem is known
}

// Classifier chooses the class of the packets that a source GID sends. It is asked at every check of a port, concurrently.
type Classifier interface {
	ClassOf(source verbs.GIDEntry) Class
}

// ClassOf makes a Class the Classifier that always chooses it.
func (c Class) ClassOf(verbs.GIDEntry) Class { return c }

// Dest is the address of a client's port.
type Dest struct {
	GID    verbs.GID // may be zero on InfiniBand
	LID    uint16    // 0 means Ethernet
	Global bool      // InfiniBand: the client asks for a GRH

	Partition Partition // if it is not zero, only ports in it may serve the client
}

// Partition is a partition of an InfiniBand subnet. In another subnet, a LID names another host.
type Partition struct {
	Subnet [8]byte // the subnet prefix
	PKey   uint16
}

// State is a snapshot of a port.
type State struct {
	Port      verbs.Port
	GIDs      []verbs.GIDEntry // usable source GIDs, IPv4 first; an active port has at least one
	PKeyIndex int
	PKey      uint16 // 0 on Ethernet

	classes map[int]Class // by GID index
}

// Read takes a snapshot of a port. pkey is the InfiniBand partition; 0 is the first full membership. An error says why the
// port cannot serve now; the State then holds only the link layer.
func Read(dev adapter.Device, name Name, pkey uint16, classes Classifier) (State, error) {
	const op = "clientport.Read"
	port, err := dev.Port(name.Number)
	if err != nil {
		return State{}, err
	}
	down := State{Port: verbs.Port{LinkLayer: port.LinkLayer}}
	if port.State != verbs.PortActive {
		return down, oerr.E(op, oerr.Unavailable, adapter.Inactive(name.String(), port.State))
	}
	s := State{Port: port, classes: map[int]Class{}}
	if s.GIDs, err = rdmaport.Addresses(dev, rdmaport.Name(name), port); err != nil {
		return down, err
	}
	if s.InfiniBand() {
		if s.PKeyIndex, s.PKey, err = dev.FindPKey(name.Number, pkey); err != nil {
			return down, oerr.Errorf(op, oerr.Unavailable, "OBJ_S3_RDMA_PKEY: %w", err)
		}
		if s.PKey&verbs.PKeyFull == 0 { // a limited member cannot reach itself, so its self-test could never pass
			return down, oerr.Errorf(op, oerr.Unavailable,
				"%s is a limited member of partition 0x%04x; make it a full member in the subnet manager, or name another partition in OBJ_S3_RDMA_PKEY", name, s.PKey)
		}
	}
	for _, e := range s.GIDs {
		s.classes[e.Index] = classes.ClassOf(e)
	}
	return s, nil
}

// InfiniBand reports whether the port's link layer is InfiniBand.
func (s State) InfiniBand() bool { return s.Port.LinkLayer == verbs.LinkInfiniBand }

// Partition returns the partition of an active InfiniBand port, and zero for any other port.
func (s State) Partition() Partition {
	if !s.InfiniBand() || len(s.GIDs) == 0 {
		return Partition{}
	}
	return Partition{Subnet: [8]byte(s.GIDs[0].GID[:8]), PKey: s.PKey}
}

// Equal reports whether the two snapshots give the same paths.
func (s State) Equal(other State) bool {
	return s.Port == other.Port && s.PKeyIndex == other.PKeyIndex && s.PKey == other.PKey &&
		slices.Equal(s.GIDs, other.GIDs) && maps.Equal(s.classes, other.classes)
}

// Self is the address of an active port as a client would state it.
func (s State) Self() Dest {
	if s.InfiniBand() {
		return Dest{GID: s.GIDs[0].GID, LID: s.Port.LID, Global: s.Port.GRHRequired}
	}
	return Dest{GID: s.GIDs[0].GID, Global: true}
}

// ClassOf returns the class of one of the port's GIDs.
func (s State) ClassOf(source verbs.GIDEntry) Class { return s.classes[source.Index] }

// Path is the path from one of the port's GIDs to a client. A hop limit of 0 is the default.
func (s State) Path(source verbs.GIDEntry, to Dest, hopLimit uint8) verbs.Path {
	class := s.classes[source.Index]
	return verbs.Path{Port: s.Port.Number, GIDIndex: source.Index, DGID: to.GID, DLID: to.LID, HopLimit: hopLimit,
		Global: !s.InfiniBand() || s.Port.GRHRequired || to.Global, TrafficClass: class.TrafficClass, SL: class.ServiceLevel}
}

// Link describes a port to operators.
type Link struct {
	Layer     string // Ethernet or InfiniBand
	LID, PKey uint16 // InfiniBand
	Sources   []Source
}

// Source is an address that a port sends from.
type Source struct {
	Address, NetDev string
	Class
}

// Link describes the port.
func (s State) Link() *Link {
	l := &Link{Layer: s.Port.LinkLayer.String(), LID: s.Port.LID, PKey: s.PKey}
	for _, e := range s.GIDs {
		l.Sources = append(l.Sources, Source{Address: e.GID.Addr().String(), NetDev: e.NetDev, Class: s.classes[e.Index]})
	}
	return l
}

// Address is the port's first address, or empty if it has none.
func (s State) Address() string {
	if len(s.GIDs) == 0 {
		return ""
	}
	return s.GIDs[0].GID.Addr().String()
}
