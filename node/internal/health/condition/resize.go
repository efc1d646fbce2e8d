package condition

import "objstore/internal/ident"

// resizeShare is the part of its capacity by which a drive's size must change. Some file systems
// report a size that varies with use, which must not keep data moving.
const resizeShare = 20

// Resized returns the sizes in bytes of the working drives whose capacity in the map is outdated.
func (c *Cluster) Resized() map[ident.Drive]uint64 {
	sizes := map[ident.Drive]uint64{}
	for id := range c.Survey() {
		size, mapped := c.drives[id].CapacityBytes, c.v.Drives[id].Capacity
		if size != 0 && max(size, mapped)-min(size, mapped) > mapped/resizeShare {
			sizes[id] = size
		}
	}
	return sizes
}
