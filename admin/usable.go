package admin

import (
	"fmt"

	"objstore/admin/internal/display"
	"objstore/internal/base/plural"
)

// UsableSpace estimates how much more object data fits with all the shards of the default profile,
// before the first drive is full. Moves that have started count as finished.
type UsableSpace struct {
	Bytes     uint64   `json:"bytes"`      // without parity
	LimitedBy DriveRef `json:"limited_by"` // the drive that fills first
	// UnmeasuredDrives should get new shards, but do not work now. They may lower Bytes when they return.
	UnmeasuredDrives int `json:"unmeasured_drives,omitempty"`
}

// String describes the space in one clause. It returns "" for nil.
func (u *UsableSpace) String() string {
	if u == nil {
		return ""
	}
	text := fmt.Sprintf("%s free for objects, limited by drive %d (%s)", display.Size(u.Bytes), u.LimitedBy.Drive, u.LimitedBy.Node)
	if u.UnmeasuredDrives > 0 {
		text += ", not counting " + plural.Count(u.UnmeasuredDrives, "unavailable drive")
	}
	return text
}
