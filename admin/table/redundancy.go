package table

import (
	"fmt"

	"objstore/admin"
	"objstore/internal/base/plural"
)

// redundancyRow returns the table row that describes i.Redundancy, or "" if there is nothing to report.
func redundancyRow(i *admin.Info) string {
	r := i.Redundancy
	if r == nil || r.DegradedPGs == 0 {
		return ""
	}
	if r.UnavailableDrives == 0 {
		return fmt.Sprintf("degraded\t%d of %s are being rebuilt\n", r.DegradedPGs, plural.Count(i.PGs, "placement group"))
	}
	readable := "all still have enough drives to be read"
	if r.UnreadablePGs > 0 {
		readable = fmt.Sprintf("too few drives remain to read %d of them", r.UnreadablePGs)
	}
	return fmt.Sprintf("degraded\t%d of %s, because of %s; %s\n", r.DegradedPGs, plural.Count(i.PGs, "placement group"),
		plural.Count(r.UnavailableDrives, "unavailable drive"), readable)
}
