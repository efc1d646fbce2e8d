package overview

import (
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
