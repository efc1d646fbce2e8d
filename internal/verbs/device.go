package verbs

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// Device is an open device.
type Device struct {
	lib    *Library
	info   DeviceInfo
	ptr    uintptr // struct ibv_context
	limits Limits
	node   node
	events *notifier
	folder os.FileInfo // in sysfs; nil: not known

	byPtr struct { // what asynchronous events name
		sync.Mutex
		qps map[uintptr]*QP
		cqs map[uintptr]*CQ
	}
}

// Limits are what a device can do at most, as its driver says. Work is refused beyond them; memory may run out before.
type Limits struct {
	Firmware        string
	VendorID        uint32
	VendorPart      uint32
	MaxMRSize       uint64 // bytes
	PageSizes       uint64 // bit n set: pages of 2^n bytes
	MaxQP           int
	MaxQPWR         int // work requests of one queue
	MaxSGE          int // scatter entries of a work request
	MaxSGERead      int // the same of a READ
	MaxCQ           int
	MaxCQE          int // depth of a completion queue
	MaxMR           int
	MaxPD           int
	MaxQPRdAtom     int // READs that a QP answers at once (responder)
	MaxQPInitRdAtom int // READs that a QP has outstanding (initiator)
	Ports           int // numbered from 1
	Vectors         int // completion vectors
}

// Open opens a device by its name. It takes its asynchronous events from here on: somebody has to call NextEvent.
// Errors: ErrNoDevice where there is none of this name; what the kernel answered otherwise.
func (l *Library) Open(name string) (*Device, error) {
	const op = "verbs.Open"
	d := &Device{lib: l}
	d.byPtr.qps, d.byPtr.cqs = map[uintptr]*QP{}, map[uintptr]*CQ{}
	known, err := l.Devices()
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	for _, info := range known {
		if info.Name == name {
			d.info, d.folder = info, l.sys.folder(name)
		}
	}
	var openErr error
	err = l.eachDevice(func(ptr uintptr, found string) bool {
		if found != name {
			return true
		}
		p, e := l.create(l.sym.openDevice, ptr)
		if d.ptr = p; e != 0 {
			openErr = oerr.E(op, kindOf(e), fmt.Errorf("opening %s: %w%s", name, e, openHint(e)))
		}
		return false
	})
	switch {
	case err != nil:
		return nil, oerr.Wrap(op, err)
	case openErr != nil:
		return nil, openErr
	}
	if d.ptr == 0 {
		return nil, oerr.E(op, oerr.Unavailable, NoSuchDevice(name, known))
	}
	if now := l.sys.folder(name); now == nil || d.folder == nil || !os.SameFile(now, d.folder) {
		d.folder = nil // another has come in its place: nobody knows which one is open
	}
	l.live.devices.Add(1)
	if err := d.prepare(); err != nil {
		_ = d.Close() // the first error is the one that says what is wrong
		return nil, oerr.Wrap(op, err)
	}
	return d, nil
}

// prepare reads the limits and takes hold of the descriptor that asynchronous events come from.
func (d *Device) prepare() error {
	const op = "verbs.Open"
	attr, err := d.lib.arena.get(sizeDeviceAttr)
	if err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	defer d.lib.arena.put(attr)
	if e := d.lib.status(d.lib.sym.queryDevice, d.ptr, attr.addr); e != 0 {
		return failed(op+": reading the limits", e)
	}
	firmware, _, _ := bytes.Cut(attr.bytes()[devFirmware:devFirmware+devFirmwareLen], []byte{0})
	d.limits = Limits{
		Firmware: string(firmware), VendorID: attr.u32(devVendorID), VendorPart: attr.u32(devVendorPart),
		MaxMRSize: attr.u64(devMaxMRSize), PageSizes: attr.u64(devPageSizeCap),
		MaxQP: attr.int(devMaxQP), MaxQPWR: attr.int(devMaxQPWR), MaxSGE: attr.int(devMaxSGE), MaxSGERead: attr.int(devMaxSGERead),
		MaxCQ: attr.int(devMaxCQ), MaxCQE: attr.int(devMaxCQE), MaxMR: attr.int(devMaxMR), MaxPD: attr.int(devMaxPD),
		MaxQPRdAtom: attr.int(devMaxQPRdAtom), MaxQPInitRdAtom: attr.int(devMaxQPInitRdAtom),
		Ports: int(attr.u8(devPorts)), Vectors: int(int32(peek32(d.ptr + ctxVectors))),
	}
	d.events, err = newNotifier(int(int32(peek32(d.ptr+ctxAsyncFD))), d.info.Name+" events")
	return err
}

// Info is what was known of the device when it was opened.
func (d *Device) Info() DeviceInfo { return d.info }

// Limits are the device's limits.
func (d *Device) Limits() Limits { return d.limits }

// Close closes the device. Everything made from it is closed before; NextEvent returns.
func (d *Device) Close() error {
	const op = "verbs.Device.Close"
	first, err := d.node.close(op)
	if !first {
		return err
	}
	d.events.close()
	return d.lib.destroy(op, &d.node, func() errno { return d.unlessRemoved(d.lib.status(d.lib.sym.closeDevice, d.ptr)) },
		func() { d.lib.live.devices.Add(-1) })
}

// unlessRemoved is e, what a destroy answered, or success when the kernel has removed the device: after a reset, a reload of its driver or
// a hot removal the kernel refuses whatever a process asks of the device that was, with EIO, for ever. It has destroyed everything
// of it by then: the folder in sysfs goes last. What the library keeps in this process for the handle is lost.
func (d *Device) unlessRemoved(e errno) errno {
	if e != 0 && d.lib.sys.removed(d.folder) {
		return 0
	}
	return e
}

// openHint says what to do about a device node that cannot be opened.
func openHint(e errno) string {
	if e == unix.EACCES || e == unix.EPERM || e == unix.ENOENT {
		return "; give this process read and write access to /dev/infiniband/uverbs*"
	}
	return ""
}

// NoSuchDevice returns the error for a name that is not among the known devices. It wraps ErrNoDevice.
func NoSuchDevice(name string, known []DeviceInfo) error {
	var names []string
	for _, k := range known {
		names = append(names, k.Name)
	}
	return fmt.Errorf("%w: there is no device %q, only %s", ErrNoDevice, name, strings.Join(names, ", "))
}
