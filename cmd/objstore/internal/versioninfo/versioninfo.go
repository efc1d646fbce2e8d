// Package versioninfo names object versions in the operator's reports.
package versioninfo

import (
	"time"

	"objstore/admin"
	"objstore/metadata"
)

// Of describes a version from a listing or from metadata.QueryBlobVersions.
func Of(e *metadata.VersionEntry) admin.VersionInfo {
	info := admin.VersionInfo{VersionID: e.VersionID().String(), Noncurrent: !e.Latest, LegalHold: e.Lock.Hold == metadata.HoldOn}
	if until := time.UnixMilli(e.Lock.Retention.Until); until.After(time.Now()) {
		info.RetainUntil = until.UTC()
	}
	return info
}
