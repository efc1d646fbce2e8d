package adapter

import (
	"context"

	"objstore/internal/verbs"
)

// What transports over connections use of devices. Library and what it opens put internal/verbs behind it; tests put adapters
// in memory there. Methods do and return what those of the same name in internal/verbs do.
type (
	// Device is an open device.
	Device interface {
		Info() verbs.DeviceInfo
		Limits() verbs.Limits
		Port(number int) (verbs.Port, error)
		GIDs(port int) ([]verbs.GIDEntry, error)
		FindGID(port int, gid verbs.GID, kind verbs.GIDType) (verbs.GIDEntry, error)
		FindPKey(port int, want uint16) (index int, value uint16, err error)
		NextEvent(ctx context.Context) (verbs.AsyncEvent, error)
		// CreateQueue makes a completion queue for depth completions.
		CreateQueue(depth int) (Queue, error)
		AllocDomain() (Domain, error)
		Close() error
	}
	// Domain is a protection domain.
	Domain interface {
		Register(mem *verbs.Memory, offset, length int, access verbs.Access) (Region, error)
		// CreatePair makes a queue pair with room for sendWR work requests; its completions go to cq, a queue of the same device.
		CreatePair(cq Queue, sendWR int) (Pair, error)
		Close() error
	}
	// Region is registered memory.
	Region interface {
		SGE(offset, length int) (verbs.SGE, error)
		LKey() verbs.LKey
		RKey() verbs.RKey
		Addr(offset int) uint64
		Close() error
	}
	// Queue is a completion queue.
	Queue interface {
		Poll(buf []verbs.Completion) (int, error)
		Wait(ctx context.Context, buf []verbs.Completion) (int, error)
		Close() error
	}
	// Pair is a queue pair of a connection.
	Pair interface {
		Num() uint32
		Init(a verbs.InitAttr) error
		RTR(a verbs.RTRAttr) error
		RTS(a verbs.RTSAttr) error
		Fail() error
		State() (verbs.State, error)
		Post(wrs ...verbs.SendWR) (posted int, err error)
		Close() error
	}
	// Opener is a library that knows devices.
	Opener interface {
		Devices() ([]verbs.DeviceInfo, error)
		Open(name string) (Device, error)
	}
)

// Library is internal/verbs as an Opener.
type Library struct{ *verbs.Library }

// Open opens a device by its name, with the errors of verbs.Library.Open.
func (l Library) Open(name string) (Device, error) {
	d, err := l.Library.Open(name)
	if err != nil {
		return nil, err
	}
	return verbsDevice{d}, nil
}

// Verbs returns the handles behind a device that Library opened, and behind its domain. DC needs them.
func Verbs(d Device, pd Domain) (*verbs.Device, *verbs.PD) {
	return d.(verbsDevice).Device, pd.(verbsDomain).PD
}

type verbsDevice struct{ *verbs.Device }

func (d verbsDevice) CreateQueue(depth int) (Queue, error) {
	q, err := d.CreateCQ(depth, d.NextVector())
	if err != nil {
		return nil, err
	}
	return q, nil
}

func (d verbsDevice) AllocDomain() (Domain, error) {
	p, err := d.AllocPD()
	if err != nil {
		return nil, err
	}
	return verbsDomain{p}, nil
}

type verbsDomain struct{ *verbs.PD }

func (p verbsDomain) Register(mem *verbs.Memory, offset, length int, access verbs.Access) (Region, error) {
	m, err := p.PD.Register(mem, offset, length, access)
	if err != nil {
		return nil, err
	}
	return m, nil
}

func (p verbsDomain) CreatePair(cq Queue, sendWR int) (Pair, error) {
	q := cq.(*verbs.CQ) // of the same library: a domain and its queues come from one device
	qp, err := p.CreateQP(verbs.QPConfig{SendCQ: q, RecvCQ: q, SendWR: sendWR, SendSGE: 1})
	if err != nil {
		return nil, err
	}
	return qp, nil
}
