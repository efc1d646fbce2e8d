package drives

import (
	"fmt"

	"objstore/cluster"
)

// errOccupied explains why a folder that holds a drive cannot be formatted. A mistyped path names a drive that is needed, so
// it advises emptying the folder only if the map proves that the cluster has given that drive up.
func errOccupied(v *cluster.View, dir string, id cluster.Identity) error {
	switch mapped := v.Drives[id.Drive]; {
	case id.ClusterID != v.ClusterID:
		return fmt.Errorf("data folder %s belongs to another cluster (%s), which may need it: give an empty folder", dir, id.ClusterID)
	case mapped == nil || id.Incarnation > mapped.Incarnation:
		return fmt.Errorf("data folder %s holds drive %d of node %s, and is newer than the cluster map. After a recovery it may have "+
			"the only shards of some objects: keep it, and give an empty folder", dir, id.Drive, id.NodeName)
	case mapped.State == cluster.DriveRemoved:
		return fmt.Errorf("data folder %s held drive %d, which was removed: empty it first", dir, id.Drive)
	case id.Incarnation < mapped.Incarnation:
		return fmt.Errorf("data folder %s holds an old copy of drive %d: empty it first", dir, id.Drive)
	}
	return fmt.Errorf("data folder %s already holds drive %d: give an empty folder, or put this one on the command line of node %s", dir, id.Drive, id.NodeName)
}

// errStillHeld is errOccupied for the drive that is being replaced. needed says why the cluster cannot do without it, if so.
func errStillHeld(dir string, id cluster.Identity, needed error) error {
	if needed != nil {
		return fmt.Errorf("data folder %s still holds drive %d; do not empty it: %w", dir, id.Drive, needed)
	}
	return fmt.Errorf("data folder %s still holds drive %d, which the other drives can rebuild: empty it, or give another folder", dir, id.Drive)
}
