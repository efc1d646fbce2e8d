package condition

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"objstore/admin"
	"objstore/internal/ident"
)

// resource is something that a node needs for each connection.
//
// A node that has run out of it still answers on its open connections, but can neither make nor
// accept new ones. To its peers, that looks like a firewall. Only the errors of its own probes tell,
// so these decide, and no link of such a node is blamed on the network.
type resource struct {
	errno  syscall.Errno
	name   string
	advice string
}

// resources has ENFILE before EMFILE, whose text it contains.
var resources = []resource{
	{syscall.ENFILE, "the machine's open files", "Raise the sysctl fs.file-max there, or stop the program that holds the files."},
	{syscall.EMFILE, "open files", "Raise LimitNOFILE in the systemd unit there, or ulimit -n, and restart objstore."},
	{syscall.ENOMEM, "kernel memory", "Free memory there, or raise the memory limit of the service."},
	{syscall.ENOBUFS, "network buffers", "Check the kernel log there for a lack of socket memory, or a full neighbour table."},
}

// exhausted returns what a node has run out of, and the error that says so. That is "" if none does.
func (c *Cluster) exhausted(id ident.Node) (resource, string) {
	for _, r := range resources {
		for _, l := range c.in.Reports[id].Broken {
			if strings.Contains(l.Why, r.errno.Error()) {
				return r, l.Why
			}
		}
	}
	return resource{}, ""
}

// exhaustionFaults has one finding for each resource that some nodes lack.
func (a *advisor) exhaustionFaults() (faults []finding) {
	for _, r := range resources {
		var nodes []ident.Node
		var causes []string
		for _, id := range a.v.Members() {
			if lacks, cause := a.exhausted(id); lacks == r {
				nodes = append(nodes, id)
				causes = append(causes, fmt.Sprintf("node %s cannot connect: %s", a.v.NodeName(id), cause))
			}
		}
		if names := a.names(nodes); len(names) > 0 {
			f := degraded(admin.KindExhausted, enumerate("node", names), describe("node", names, "out of "+r.name), step{Text: r.advice})
			f.Causes = causes[:min(len(causes), maxLinkCauses)]
			faults = append(faults, f)
		}
	}
	return faults
}

// exhaustedNodes returns the members that have run out of any resource.
func (c *Cluster) exhaustedNodes() []ident.Node {
	return slices.DeleteFunc(c.v.Members(), func(id ident.Node) bool {
		_, cause := c.exhausted(id)
		return cause == ""
	})
}
