// Package verbs is objstore's one door to RDMA hardware: libibverbs, loaded at run time, behind typed handles. It owns
// every line of unsafe code in the tree, the memory that devices reach, and the order in which things are torn down.
// It knows no peers, no shards and no policy; it must not import anything above internal.
//
// The library is opened with dlopen, so one CGO_ENABLED=0 binary runs where rdma-core is absent: Load says which of
// absent, too old, no device, or usable it is (errors.Is with ErrBuiltWithout, ErrLibraryAbsent, ErrLibraryTooOld,
// ErrNoDevice). With the tag nordma nothing of it is linked, and Load says so; all types are there in every build.
//
// The library has a stable ABI (IBVERBS_1.1) that hides the drivers, whereas the kernel's uverbs interface would need a
// driver for each adapter. The price is that the standard binary needs glibc, even if RDMA is unused. The library's inline
// functions (poll, arm and post) are called through the function table in its context, and allocate nothing.
//
// Handles form a tree: Library → Device → PD → (MR, QP), Device → CQ → (QPs that complete into it). A handle is closed
// before the one that it came from: Close with children left is an error that names them and changes nothing. Close is
// idempotent, and nil means gone, to every caller. A destroy that the kernel does not finish within DestroyTimeout is
// reported (ErrStuck) and counted (Stats.Stuck), not waited for.
//
// Handles are safe for concurrent use. Posting to one queue of one QP is serialised, polling one CQ likewise; CQ.Wait
// and Device.NextEvent serve one waiter at a time and park it on the Go poller, not on a thread. What a device reads
// and writes, and every structure that is handed to C, is outside the Go heap.
//
//	load.go        Load, what can be wrong; dl_purego.go and dl_none.go: the loader and its absence
//	layout.go      offsets and values of the C structures (layout_test.go compares them with the headers)
//	call.go        calls, errno, the watchdog over destroys; errors.go: errno to kinds
//	tree.go        the order of teardown
//	arena.go       memory for structures that C sees
//	memory.go      Memory: regions that devices reach; numa.go, memlock.go: where it lies, how much may be pinned
//	hugepages.go   the pages that a Memory really has
//	list.go        DeviceInfo; sysfs.go: the files that it comes from; counters.go: port and hardware counters
//	device.go      Device and its limits; port.go: Port; pkey.go: partitions; gid.go: GID, the GID table
//	event.go       asynchronous events; notify.go: parking on the library's descriptors
//	cq.go          CQ, Poll, Wait; completion.go: Completion, Status; vector.go: interrupt vectors
//	pd.go          PD; mr.go: MR, keys, scatter entries
//	qp.go          QP: create, query, close; qpstate.go: INIT, RTR, RTS, ERR, RESET; post.go: work requests
//	direct.go        libmlx5's direct verbs: the DC transport; dclayout.go: their layout
//	dci.go, dct.go   DC initiators and targets; ah.go: address handles
//	link.go        a watch over MTU, link state and addresses of network interfaces
//	stats.go       what is alive
package verbs
