package rdmasetup

import (
	"maps"

	"objstore/internal/verbs"
	"objstore/shard"
)

// Names of the buffer pools. With RDMA on all of them lie in registered memory.
const (
	PoolObject = "object"
	PoolRepair = "repair"
	PoolShards = "shard_server"
	PoolOffers = "shard_offers"
)

// Least size of each pool in registered memory, in bytes: together they fit the least OBJ_RDMA_POOL_BYTES.
const (
	leastObject = 32 << 20 // what the object engine insists on
	leastShards = 8 << 20
	leastOffers = 8 << 20
	leastRepair = 8 << 20
	poolUnit    = 1 << 20
)

// closeMemory unmaps the transfer memory, unless something still has a buffer of it: the process ends in a moment.
func (r *RDMA) closeMemory() error {
	for _, p := range r.pools {
		if p.InUse() > 0 {
			return nil
		}
	}
	return r.mem.Close()
}

// divide hands all of the memory to the pools, because all of it is pinned. If it is less than they want, each gets its minimum
// and a share of the rest. A surplus is shared in proportion, except with repair, which never uses more than it asks for.
//
// Received and offered shards have separate pools. A large read holds up to 4 MiB of the offers, so 128 MiB serve at least 32
// reads at once. There is no pool for each NUMA node, because a buffer is filled before its rail is chosen.
func (r *RDMA) divide(total int64, want map[string]int64) {
	base := map[string]int64{PoolObject: leastObject, PoolShards: leastShards, PoolOffers: leastOffers, PoolRepair: leastRepair}
	full, weight := map[string]int64{}, map[string]int64{}
	for name, least := range base {
		full[name] = max(want[name], least)
		weight[name] = full[name] - least
	}
	if total >= sumOf(full) {
		base, weight = full, maps.Clone(full)
		delete(weight, PoolRepair)
	}
	scale := float64(max(0, total-sumOf(base))) / float64(max(1, sumOf(weight)))
	for name, size := range base {
		r.parts[name] = (size + int64(scale*float64(weight[name]))) / poolUnit * poolUnit
	}
}

func sumOf(sizes map[string]int64) (sum int64) {
	for _, size := range sizes {
		sum += size
	}
	return sum
}

// NewPool creates the named pool in registered memory, or an ordinary pool of budget bytes if RDMA is off. Call it once per name.
func (r *RDMA) NewPool(name string, budget int64) *shard.Pool {
	if r == nil || r.parts[name] == 0 {
		return shard.NewPool(budget)
	}
	part := int(r.parts[name])
	region := r.mem.Bytes()[r.next : r.next+part : r.next+part]
	r.next += part
	if name != PoolRepair { // repair keeps to its part by itself, but for what a slow drive holds up: that goes by TCP
		budget = int64(part)
	}
	p := shard.NewPoolIn(region, budget)
	r.pools = append(r.pools, p)
	return p
}

// Memory returns the registered memory, or nil if RDMA is off.
func (r *RDMA) Memory() *verbs.Memory {
	if r == nil {
		return nil
	}
	return r.mem
}
