package condition

import (
	"fmt"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/erasure"
	"objstore/internal/ident"
)

// UsableSpace is placement.UsableSpace for the admin API. It returns nil if the space is unknown.
func UsableSpace(in placement.Input) *admin.UsableSpace {
	if !in.View.Formed {
		return nil
	}
	u := placement.UsableSpace(in)
	if u.Drive == 0 {
		return nil
	}
	node := in.View.Nodes[in.View.Drives[u.Drive].Node]
	return &admin.UsableSpace{Bytes: u.Bytes, UnmeasuredDrives: u.Unmeasured,
		LimitedBy: admin.DriveRef{Drive: uint32(u.Drive), Node: node.Name}}
}

// usesReserve tells the two kinds of full drive apart. One that has only refused a shard still has
// room for metadata and for smaller shards. A drive without a reserve is never of that kind.
func usesReserve(d *admin.DriveInfo) bool {
	return d.State == stateFull && (d.ReserveBytes == 0 || d.FreeBytes < d.ReserveBytes)
}

// takesSmallShards matches the other kind of full drive.
func takesSmallShards(_ ident.Drive, d admin.DriveInfo) bool {
	return d.State == stateFull && !usesReserve(&d)
}

// ReencodingHold names the drives that are too full for the re-encoding of a profile, or returns "".
func (c *Cluster) ReencodingHold(from erasure.Profile) string {
	survey, limit := c.Survey(), placement.ReencodeLimit(from, c.v.Profile)
	full := c.drivesWhere(func(id ident.Drive, d admin.DriveInfo) bool {
		space, works := survey[id]
		return works && c.v.Drives[id].TakesData() && (d.State == stateFull || space.FillPercent() >= limit)
	})
	if len(full) == 0 {
		return ""
	}
	return fmt.Sprintf("re-encoding waits for space on %s, because it stops when a drive is %d%% full or refuses shards; "+
		"add drives or delete objects", NameDrives(c.v, full), limit)
}

// repairStep advises waiting only if no full drive may keep repair from finishing.
func (a *advisor) repairStep() step {
	full := a.drivesWhere(func(_ ident.Drive, d admin.DriveInfo) bool { return d.State == stateFull && !d.Unplaced })
	if len(full) > 0 {
		return say("Make room on %s. Until then, the shards that belong there cannot be repaired.", NameDrives(a.v, full))
	}
	return say("Wait; repair runs automatically. If the count does not fall, check the node logs.")
}
