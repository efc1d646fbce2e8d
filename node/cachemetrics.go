package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"objstore/object"
)

// cacheCollectors exports the figures of the gateway's cache.
func cacheCollectors(stats func() object.CacheStats) []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "objstore_s3_cache_hit_bytes_total",
			Help: "Downloaded bytes that another request had fetched."}, func() float64 { return float64(stats().HitBytes) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "objstore_s3_cache_bytes",
			Help: "Idle buffers that hold hot objects."}, func() float64 { return float64(stats().IdleBytes) }),
	}
}
