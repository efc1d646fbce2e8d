package rdma

import (
	"context"

	"objstore/internal/ident"
	"objstore/shard"
)

// PullBatch implements shard.Mover. The offers must name one connection, have no backup rail, and
// fit the connection's permits together. Everything else, invalid offers included, is left to Pull.
// An offer with a backup rail remains a transfer of its own, so that it can fail over separately.
func (f *Fabric) PullBatch(ctx context.Context, node ident.Node, pulls []shard.Pull) (bool, error) {
	var e *endpoint
	var reads []read
	var bytes int64
	for _, p := range pulls {
		d, backup, err := parseDescriptors(p.Descriptor)
		at, registered := f.mem.offset(p.Dst)
		if err != nil || backup.count > 0 || d.length() != len(p.Dst) || !registered {
			return false, nil
		}
		if e == nil {
			e = f.established(node, d.gen)
		}
		if e == nil || e.gen != d.gen {
			return false, nil
		}
		reads = append(reads, e.reads(&d, at)...)
		bytes += int64(len(p.Dst))
	}
	if e == nil || bytes > f.cfg.Inflight/peerShare || len(reads) > f.cfg.work() {
		return false, nil
	}
	return true, e.pull(ctx, reads)
}

// established returns the connection to node that has this generation, or nil. It does not wait.
func (f *Fabric) established(node ident.Node, gen uint64) *endpoint {
	for _, p := range f.paths(node) {
		if e, _ := p.of(gen); e != nil {
			return e
		}
	}
	return nil
}
