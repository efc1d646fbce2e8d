package placement

import (
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

// Usable is how much more object data fits with full redundancy.
//
// The sum of the drives' free space says too much. New objects spread evenly over the placement
// groups of the default profile, so each drive fills in proportion to its slots. At 2+2 on four
// drives with 400, 400, 400 and 100 GB free, 200 GB of objects fit, not 650. The invariant is that
// Bytes of new objects overfill no working drive, and leave no room on Drive.
type Usable struct {
	Bytes      uint64      // before parity; the padding and metadata of small objects are ignored
	Drive      ident.Drive // the first to fill; 0 if no drive is measured, and Bytes is unknown
	Unmeasured int         // drives that have slots but do not work, and might lower Bytes
}

// UsableSpace returns the usable space for the time when the unfinished moves have ended. It plans
// no further moves; see Settled.
func UsableSpace(in Input) Usable {
	var u Usable
	working := newPlanner(in).finished().Working
	slots, dataSlots := slotsOf(in.View, in.View.Profile)
	for _, id := range slices.Sorted(maps.Keys(slots)) {
		space, works := working[id]
		if !works {
			u.Unmeasured++
			continue
		}
		bytes := uint64(float64(space.Free) * dataSlots / slots[id])
		if u.Drive == 0 || bytes < u.Bytes {
			u.Bytes, u.Drive = bytes, id
		}
	}
	return u
}

// Settled returns the input as it will be when every move that it allows has been made.
func Settled(in Input) Input {
	_, end := settle(in, (*planner).plan)
	return end.finished()
}

// ReencodeLimit returns the Space.FillPercent of any one drive at which re-encoding stops. Both
// encodings exist until the old one is collected, which takes seconds on drives this full.
func ReencodeLimit(from, to erasure.Profile) int {
	if to.N()*int(from.K) < from.N()*int(to.K) {
		return OverFillPercent // each blob frees space
	}
	return MaxFillPercent
}

// Reencoded returns Settled(in) after so many bytes of objects have gone from an older profile to the
// default one. lacking has the bytes by which drives would exceed ReencodeLimit at some time.
func Reencoded(in Input, from erasure.Profile, bytes uint64) (after Input, lacking map[ident.Drive]uint64) {
	after, lacking = Settled(in), map[ident.Drive]uint64{}
	v := after.View
	oldSlots, oldData := slotsOf(v, from)
	newSlots, newData := slotsOf(v, v.Profile)
	if bytes == 0 || oldData == 0 || newData == 0 {
		return after, lacking
	}
	for id, space := range after.Working {
		released := uint64(float64(bytes) * oldSlots[id] / oldData)
		needed := uint64(float64(bytes) * newSlots[id] / newData)
		used := space.Used - min(released, space.Used) + needed
		size := space.Used + space.Free
		limit := size * uint64(ReencodeLimit(from, v.Profile)) / 100
		if peak := max(used, space.Used); peak > limit && v.Drives[id].TakesData() {
			lacking[id] = peak - limit
		}
		after.Working[id] = Space{Used: min(used, size), Free: size - min(used, size)}
	}
	return after, lacking
}

// slotsOf counts the slots of a profile on each drive, and its data slots on all drives. Their
// ratio is the bytes that a drive stores for each byte of objects.
func slotsOf(v *cluster.View, profile erasure.Profile) (slots map[ident.Drive]float64, dataSlots float64) {
	slots = map[ident.Drive]float64{}
	for pg := range v.LivePGs() {
		if pg.Profile != profile {
			continue
		}
		dataSlots += float64(profile.K)
		for _, id := range pg.Drives {
			slots[id]++
		}
	}
	return slots, dataSlots
}
