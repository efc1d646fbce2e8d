package repair

import (
	"slices"
	"strings"
)

// TargetFull reports whether a move waits because its target has refused a shard for lack of space.
// Nodes of all releases report that only as the sentence "drive N is full".
func (p MoveProgress) TargetFull() bool {
	return slices.ContainsFunc(p.Waiting, func(why string) bool { return strings.HasSuffix(why, " is full") })
}
