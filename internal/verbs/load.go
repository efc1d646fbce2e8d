package verbs

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// Soname is the library that Load opens. It comes with the Debian package libibverbs1, the providers for each kind of
// hardware with ibverbs-providers.
const Soname = "libibverbs.so.1"

// What Load may find instead of a usable library. The error that Load returns wraps one of them and says what to do.
var (
	ErrBuiltWithout  = errors.New("built without RDMA")
	ErrLibraryAbsent = errors.New("the RDMA library is not there")
	ErrLibraryTooOld = errors.New("the RDMA library lacks calls that are needed")
	ErrNoDevice      = errors.New("no RDMA device can be opened")
)

// Library is libibverbs in this process. It lives until the process ends: providers keep state, nothing unloads them.
type Library struct {
	sym   symbols
	sys   sysfs
	arena arena
	live  counters

	vectors vectorTurns
}

// symbols are addresses of exported functions. Those marked optional below may be 0.
type symbols struct {
	errnoLocation, getDeviceList, freeDeviceList, getDeviceName, getDeviceGUID uintptr
	openDevice, closeDevice, queryDevice, queryPort, queryGID, queryPKey       uintptr
	getAsyncEvent, ackAsyncEvent, allocPD, deallocPD, regMR, deregMR           uintptr
	createChannel, destroyChannel, createCQ, destroyCQ, getCQEvent, ackCQ      uintptr
	createQP, modifyQP, queryQP, destroyQP                                     uintptr
	regMRIOVA2, queryGIDTable                                                  uintptr
}

type symbolName struct {
	addr     *uintptr
	name     string
	optional bool
}

func (s *symbols) names() []symbolName {
	return []symbolName{
		{&s.errnoLocation, "__errno_location", false},
		{&s.getDeviceList, "ibv_get_device_list", false}, {&s.freeDeviceList, "ibv_free_device_list", false},
		{&s.getDeviceName, "ibv_get_device_name", false}, {&s.getDeviceGUID, "ibv_get_device_guid", false},
		{&s.openDevice, "ibv_open_device", false}, {&s.closeDevice, "ibv_close_device", false},
		{&s.queryDevice, "ibv_query_device", false}, {&s.queryPort, "ibv_query_port", false},
		{&s.queryGID, "ibv_query_gid", false}, {&s.queryPKey, "ibv_query_pkey", false},
		{&s.getAsyncEvent, "ibv_get_async_event", false}, {&s.ackAsyncEvent, "ibv_ack_async_event", false},
		{&s.allocPD, "ibv_alloc_pd", false}, {&s.deallocPD, "ibv_dealloc_pd", false},
		{&s.regMR, "ibv_reg_mr", false}, {&s.deregMR, "ibv_dereg_mr", false},
		{&s.createChannel, "ibv_create_comp_channel", false}, {&s.destroyChannel, "ibv_destroy_comp_channel", false},
		{&s.createCQ, "ibv_create_cq", false}, {&s.destroyCQ, "ibv_destroy_cq", false},
		{&s.getCQEvent, "ibv_get_cq_event", false}, {&s.ackCQ, "ibv_ack_cq_events", false},
		{&s.createQP, "ibv_create_qp", false}, {&s.modifyQP, "ibv_modify_qp", false},
		{&s.queryQP, "ibv_query_qp", false}, {&s.destroyQP, "ibv_destroy_qp", false},
		{&s.regMRIOVA2, "ibv_reg_mr_iova2", true},        // rdma-core 29: masks relaxed ordering where the kernel lacks it
		{&s.queryGIDTable, "_ibv_query_gid_table", true}, // rdma-core 33
	}
}

// Load opens the library and looks for a device. An error wraps exactly one of ErrBuiltWithout, ErrLibraryAbsent,
// ErrLibraryTooOld and ErrNoDevice; it names what to install or to do. A device that appears later is found by a later
// Load.
func Load() (*Library, error) { return load(Soname, SysfsRoot()) }

func load(soname, sys string) (*Library, error) {
	const op = "verbs.Load"
	if !built {
		_, err := openLibrary(soname)
		return nil, oerr.E(op, oerr.NotImplemented, fmt.Errorf("%w: %w; use the standard build", ErrBuiltWithout, err))
	}
	handle, err := openLibrary(soname)
	if err != nil {
		return nil, oerr.E(op, oerr.Unavailable, fmt.Errorf("%w: %w; install the packages libibverbs1 and ibverbs-providers", ErrLibraryAbsent, err))
	}
	l := &Library{sys: sysfs(sys)}
	var missing []string
	for _, s := range l.sym.names() {
		if *s.addr = symbol(handle, s.name); *s.addr == 0 && !s.optional {
			missing = append(missing, s.name)
		}
	}
	if len(missing) > 0 {
		return nil, oerr.E(op, oerr.Unavailable, fmt.Errorf("%w: %s has no %s; install rdma-core 17 or later", ErrLibraryTooOld, soname, strings.Join(missing, ", ")))
	}
	devices, err := l.Devices()
	if len(devices) == 0 {
		l.arena.discard()
	}
	if err != nil && !errors.Is(err, unix.ENOSYS) { // ENOSYS adds nothing to whyNoDevice
		return nil, oerr.E(op, oerr.Unavailable, fmt.Errorf("%w: %s (%w)", ErrNoDevice, l.sys.whyNoDevice(), err))
	}
	if len(devices) == 0 {
		return nil, oerr.E(op, oerr.Unavailable, fmt.Errorf("%w: %s", ErrNoDevice, l.sys.whyNoDevice()))
	}
	return l, nil
}

// whyNoDevice explains an empty device list from what the kernel shows.
func (s sysfs) whyNoDevice() string {
	names, err := s.devices()
	switch {
	case errors.Is(err, unix.ENOENT):
		return "the kernel has no RDMA subsystem loaded (no /sys/class/infiniband); load the module of the adapter and ib_uverbs"
	case err != nil:
		return "listing /sys/class/infiniband failed: " + err.Error()
	case len(names) == 0:
		return "the kernel knows no RDMA adapter (/sys/class/infiniband is empty); check the adapter's driver with `rdma link`"
	}
	return fmt.Sprintf("the kernel has %s, but the library found none of them: give this process /dev/infiniband/uverbs*, load ib_uverbs, and install ibverbs-providers",
		strings.Join(names, ", "))
}
