package transport

import (
	"time"

	"objstore/admin/metrics"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/node/internal/network/rdmasetup"
	"objstore/shard"
)

// trimEvery is how long buffer memory stays unused before it returns to the system. It may take twice as long.
const trimEvery = 5 * time.Second

// newPools creates the buffer pools. With RDMA they lie in registered memory.
func newPools(cfg Config) map[string]*shard.Pool {
	s, r := cfg.Settings, cfg.RDMA
	pools := map[string]*shard.Pool{}
	add := func(name string, budget int64) { pools[name] = r.NewPool(name, budget) }
	if r != nil {
		add(rdmasetup.PoolOffers, s.ShardBufferBytes)
	}
	add(rdmasetup.PoolShards, s.ShardBufferBytes)
	if cfg.ObjectPool != nil {
		pools[rdmasetup.PoolObject] = cfg.ObjectPool
	} else {
		add(rdmasetup.PoolObject, s.PutBufferBytes+s.GetBufferBytes)
	}
	add(rdmasetup.PoolRepair, s.RepairBufferBytes())
	return pools
}

// ObjectPool returns the buffers for client requests.
func (t *Transport) ObjectPool() *shard.Pool { return t.pools[rdmasetup.PoolObject] }

// RepairPool returns the buffers for repair and other background work.
func (t *Transport) RepairPool() *shard.Pool { return t.pools[rdmasetup.PoolRepair] }

// PoolStats returns the usage of every pool for the metrics.
func (t *Transport) PoolStats() []metrics.PoolStats {
	var out []metrics.PoolStats
	for name, p := range t.pools {
		out = append(out, metrics.PoolStats{Pool: name, BudgetBytes: p.Budget(), InUseBytes: p.InUse()})
	}
	return out
}

// trimPools returns idle buffer memory to the system until Close.
func (t *Transport) trimPools() {
	for retry.Pause(t.open, cadence.Align(trimEvery)) {
		for _, p := range t.pools {
			p.Trim()
		}
		t.cfg.Store.Trim()
	}
}
