package table

import (
	"fmt"

	"objstore/admin"
)

// usableLine returns the space as a sentence on a line of its own, or "" for nil.
func usableLine(u *admin.UsableSpace, label string) string {
	if u == nil {
		return ""
	}
	return fmt.Sprintf("%s: %s.\n", label, u)
}
