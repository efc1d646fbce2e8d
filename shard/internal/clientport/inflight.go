package clientport

// Bounds of InFlightBytes. A port that reports no rate gets the lower one.
const (
	minInFlightBytes = 4 << 20
	maxInFlightBytes = 96 << 20 // 800 Gb/s
)

// InFlightBytes returns what the port sends in a millisecond, rounded up to whole MiB. That much in
// flight covers a drive read and the hop between nodes.
func (s State) InFlightBytes() int64 {
	const mib = 1 << 20
	perMillisecond := int64(s.Port.Mbps) * 1000 / 8
	return min(max((perMillisecond+mib-1)/mib*mib, minInFlightBytes), maxInFlightBytes)
}
