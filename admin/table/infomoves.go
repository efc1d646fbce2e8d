package table

import (
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/admin/internal/display"
)

// modeDrain is the DriveInfo.Mode of a drive that gives up its data.
const modeDrain = "drain"

func estimateText(e *admin.Estimate) string {
	switch {
	case e == nil:
		return ""
	case e.AtLeast:
		return "full in " + display.ETA(e.ETASeconds).String() + " at the earliest"
	}
	return "full in about " + display.ETA(e.ETASeconds).String()
}

// movesRow returns the table row that describes i.Moves, or "" if nothing moves.
func movesRow(i *admin.Info) string {
	var counts []string
	for _, reason := range display.MoveReasons() {
		if n := i.Moves.ByReason[reason]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, reason))
		}
	}
	if len(counts) == 0 {
		return ""
	}
	return fmt.Sprintf("moves\t%s unfinished; see objstore admin rebalance status\n", strings.Join(counts, ", "))
}

// layoutState returns what the table adds to a drive's state, such as ", out".
func layoutState(i *admin.Info, d admin.DriveInfo) (text string) {
	if d.Out {
		text = ", out"
	}
	switch {
	case d.Mode == modeDrain && d.Unplaced && !hasVoter(i, d.ID):
		return text + ", drained"
	case d.Mode == modeDrain:
		return text + ", draining"
	case d.Mode != "":
		return text + ", " + d.Mode
	}
	return text
}

func hasVoter(i *admin.Info, drive uint32) bool {
	return slices.ContainsFunc(i.Groups, func(g admin.GroupInfo) bool {
		return slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Drive == drive && !m.Learner })
	})
}
