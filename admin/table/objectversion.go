package table

import (
	"objstore/admin"
	"objstore/admin/internal/display"
)

// describeVersion returns the version ID, followed by what affects deleting the version.
func describeVersion(v admin.VersionInfo) string {
	text := v.VersionID
	if v.Noncurrent {
		text += ", noncurrent"
	}
	if !v.RetainUntil.IsZero() {
		text += ", locked until " + display.UTC(v.RetainUntil)
	}
	if v.LegalHold {
		text += ", legal hold"
	}
	return text
}
