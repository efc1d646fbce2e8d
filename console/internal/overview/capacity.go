package overview

import (
	"fmt"
	"maps"
	"slices"

	"objstore/admin"
)

// space sums the sizes of drives, in bytes.
type space struct {
	total    float64 // of all drives, as last known
	measured float64 // of those that reported their free space
	used     float64 // of measured, by any file
	silent   int     // drives that did not report it
}

func (s *space) add(d admin.DriveInfo) {
	s.total += float64(d.CapacityBytes)
	if !reportsSpace(d) {
		s.silent++
		return
	}
	s.measured += float64(d.CapacityBytes)
	s.used += float64(d.CapacityBytes - min(d.FreeBytes, d.CapacityBytes))
}

// reportsSpace reports whether a drive's FreeBytes is a measurement. Otherwise it is 0, which does not mean full.
func reportsSpace(d admin.DriveInfo) bool {
	return d.CapacityBytes > 0 && !d.Unreadable && !d.AwaitsRestart && d.State != admin.StateUnknown && d.State != admin.StateMissing
}

// presentDrives returns the drives that were not removed.
func presentDrives(info *admin.Info) []admin.DriveInfo {
	return slices.DeleteFunc(slices.Clone(info.Drives), func(d admin.DriveInfo) bool { return d.State == "removed" })
}

func parseProfile(profile string) (data, parity int, ok bool) {
	_, err := fmt.Sscanf(profile, "%d+%d", &data, &parity)
	return data, parity, err == nil && data > 0 && parity >= 0
}

// usableBytes estimates how much more object data fits on the drives that take new shards and reported their space.
// It ignores racks, metadata and the padding of small objects.
func usableBytes(info *admin.Info) (bytes float64, known bool) {
	data, parity, ok := parseProfile(info.Profile)
	drives := slices.DeleteFunc(presentDrives(info), func(d admin.DriveInfo) bool { return d.Mode != "" || d.Unplaced })
	oneNode := !slices.ContainsFunc(drives, func(d admin.DriveInfo) bool { return d.Node != drives[0].Node })
	domains, free := map[uint32]bool{}, map[uint32]float64{}
	for _, d := range drives {
		domain := d.Node
		if oneNode {
			domain = d.ID
		}
		domains[domain] = true
		if reportsSpace(d) && !d.Out && (d.AcceptsShards() || d.State == "full") {
			free[domain] += writableBytes(d)
		}
	}
	if !ok || len(free) == 0 {
		return 0, false
	}
	shards := data + parity
	perDomain := (shards + len(domains) - 1) / len(domains)
	return fillable(slices.Collect(maps.Values(free)), shards, perDomain) * float64(data) / float64(shards), true
}

// writableBytes is a drive's free space above the default of OBJ_DRIVE_RESERVE_BYTES.
func writableBytes(d admin.DriveInfo) float64 {
	if d.State == "full" {
		return 0
	}
	size := float64(d.CapacityBytes)
	return max(float64(d.FreeBytes)-min(max(size/20, 4<<30), size/10), 0)
}

// fillable returns how much of the domains' free space shards can fill, if a domain holds at most perDomain of an object's shards.
// A domain that is much larger than the others cannot be filled.
func fillable(free []float64, shards, perDomain int) float64 {
	slices.Sort(free)
	shards = min(shards, len(free)*perDomain) // the rest belongs on domains that did not answer
	var rest float64
	for _, f := range free {
		rest += f
	}
	left := shards // to be placed on the rest
	for _, largest := range slices.Backward(free) {
		if left <= perDomain || largest*float64(left) <= rest*float64(perDomain) {
			break
		}
		rest, left = rest-largest, left-perDomain
	}
	return rest / float64(left) * float64(shards)
}
