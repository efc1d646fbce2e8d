package shardtest

import (
	"slices"

	"objstore/shard"
)

// Starved reports whether a machine that stood still for seconds explains a fallback to TCP. An
// emulated machine does that when others keep it from its processor. When it runs again, our own
// time limits have expired: for progress (stalled), for a permit, or for the request (ended). The
// connection is then replaced (generation, connecting).
//
// An error from the device, a refusal by the peer and an open circuit are faults. The device's
// retry timer stands still with its machine, so it expires only if the other end stays silent.
func Starved(reason string) bool {
	causes := []shard.Reason{shard.ReasonStalled, shard.ReasonPermit, shard.ReasonEnded,
		shard.ReasonGeneration, shard.ReasonConnecting}
	return slices.ContainsFunc(causes, func(r shard.Reason) bool { return r.String() == reason })
}
