package condition

import (
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
)

// PresentPath returns the folder where a drive is, or where to mount it if it is absent. reported
// has the drives that its node reports.
//
// A node knows its drives by their contents, so they work at each other's mount points, as after a
// change of device names. The path in the map then leads the operator to the wrong drive. An absent
// drive whose folder another has taken gets the folder that the other has left. The invariant is
// that drives with different paths in the map have different present paths.
func PresentPath(v *cluster.View, d *cluster.Drive, reported []admin.DriveInfo) string {
	find := func(match func(admin.DriveInfo) bool) int {
		return slices.IndexFunc(reported, func(r admin.DriveInfo) bool {
			return match(r) && r.Path != "" && v.Current(ident.Drive(r.ID), ident.Incarnation(r.Incarnation))
		})
	}
	if d.State == cluster.DriveRemoved {
		return d.Path
	}
	if at := find(func(r admin.DriveInfo) bool { return r.ID == uint32(d.ID) }); at >= 0 {
		return reported[at].Path
	}
	path := d.Path
	for range len(reported) + 1 { // several drives may each have moved up by one
		at := find(func(r admin.DriveInfo) bool { return r.Path == path })
		if at < 0 {
			return path
		}
		path = v.Drives[ident.Drive(reported[at].ID)].Path
	}
	return d.Path
}

// Path returns the PresentPath of a drive.
func (c *Cluster) Path(id ident.Drive) string { return c.drives[id].Path }
