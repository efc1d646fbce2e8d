// Package fabric reads what a Linux host shows of its RDMA fabric and judges whether RoCE v2 on it is lossless. It is the
// whole of pfc-check except flags and printing (internal/fabric/cli), and it gives the server the traffic class of the
// host's lossless priority. Facts and rules are apart: readers fill a Host and judge nothing; checks get a Host and read
// nothing, so that a recorded host can be judged anywhere.
//
// A fact that could not be read is a Reading with the reason, never a zero: "not measured" cannot pass for "none".
// Nothing here changes a host. Everything is safe for concurrent use; nothing is kept between calls but LastResult's file
// and what a session of Agent or Service opened. It must not import anything of objstore above internal, and has no unsafe
// code.
//
//	reading.go   Reading: a value, or why there is none
//	root.go      Root: /sys, /proc, /etc, or a tree that stands for them
//	kernel.go    Kernel and System: what answers besides files; live.go the kernel that runs; netlink.go its dcbnl socket
//	dcb.go       the messages of dcbnl
//	class.go     LosslessClass: priority, DSCP and traffic class of the lossless priority; resolve.go ResolveClass
//	settings.go  objstore's settings on a host; marking.go judges their classes, override.go the driver's override
//	classless.go ports that a node skips for lack of a lossless class
//	egress.go    the interface and priority on which packets leave
//	fix.go       the values in a fix; dcbplan.go the ordered commands that make an interface lossless
//	accept.go    names of findings, and --accept
//	host.go      Host, Device, Port, Netdev: what was read; readdevice.go, readnetdev.go, readpci.go, readlimits.go fill it
//	link.go      whether packets reach the right RDMA device; bond.go judges bonds, arp.go interfaces that share a subnet
//	pci.go       PCI configuration space: read request size, relaxed ordering, ACS
//	lldp.go      LLDP frames; listen.go on all interfaces, lldpsocket.go one from the wire
//	profile.go   what each driver shows, as data; profiles.go the drivers
//	verdict.go   Verdict and the order of verdicts; result.go Result and Report
//	check.go     the table of checks; port.go L0 and L1, limits.go L2, qos.go and counters.go L3, peer.go L5, cluster.go L4
//	active.go    rules of the active tests, L6 and L7; run.go runs their phases: own.go with own queue pairs (L6), shards.go
//	             through objstore's transport (L7)
//	table.go     a report for people; prometheus.go for a textfile collector; text.go what keeps texts of others harmless
//	kept.go      the dated result in a folder, and LastResult; findings.go merges those of many nodes
//	watch.go     growth of counters between two samples; meter.go their sum, by what they mean
//	load.go      what a coordinator may ask of a host; remote.go the coordinator's side
//	agent.go     a host that answers over a port of its own, authenticated; dial.go the way there
//	service.go   the same for a running node, question by question; node.go the way there
package fabric
