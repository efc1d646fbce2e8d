package metrics

import (
	"strconv"

	"objstore/admin"
	"objstore/internal/fabric"
)

// FabricStats are the counters of the fabric that this host shows, as pfc-check knows them.
type FabricStats struct {
	SampledUnix int64                            // when the counters were last read; 0: not yet, and nothing else holds
	Active      map[string]bool                  // ports, device/number
	Counts      func(func(fabric.Count, uint64)) // in the driver's unit; what was not measured is not among them
	Kept        *admin.KeptCheck                 // nil: no result, or none that can be read
}

// fabric emits the counters. A counter that a driver does not have has no series: it is not measured, and not zero.
func (e emitter) fabric(s FabricStats) {
	if s.Kept != nil {
		e.gauge("pfc_kept_status", "Exit status of the saved pfc-check result on this host: 0 PASS, 1 WARN, 2 FAIL, 3 INCONCLUSIVE, 4 UNKNOWN.", float64(s.Kept.ExitStatus))
		e.gauge("pfc_kept_taken_seconds", "Time of the saved pfc-check result, in seconds since 1970.", float64(s.Kept.Taken.Unix()))
		e.gauge("pfc_kept_drift", "Parts of the fabric's configuration that differ from what was checked.", float64(len(s.Kept.Drift)))
	}
	if s.SampledUnix == 0 {
		return
	}
	e.gauge("pfc_sampled_seconds", "When the counters of the fabric were last read, in seconds since 1970.", float64(s.SampledUnix))
	for port, active := range s.Active {
		e.gauge("pfc_port_active", "1 when the RDMA port is active.", flag(active), "port", port)
	}
	kinds := map[string]fabric.Kind{}
	for _, k := range fabric.Kinds() {
		kinds[k.Metric] = k
	}
	s.Counts(func(c fabric.Count, n uint64) {
		k, priority := kinds[c.Metric], ""
		if c.Priority >= 0 {
			priority = strconv.Itoa(c.Priority)
		}
		e.counter("pfc_"+k.Metric, k.Help, float64(n)*k.Scale, "port", c.Port, "interface", c.Interface, "priority", priority, "counter", c.Counter)
	})
}
