package metrics

import (
	"time"

	"objstore/admin"
)

func (e emitter) warnings(counts map[admin.FindingKind]int) {
	const help = "Warnings in admin info that announce a later failure. Only group 0's leader exports it."
	for _, kind := range []admin.FindingKind{admin.KindCertificate, admin.KindBackup, admin.KindBackupFailed, admin.KindBackupRoom,
		admin.KindSettingsDiffer, admin.KindStartFile, admin.KindNodeKeysDiffer} {
		e.gauge("cluster_warnings", help, float64(counts[kind]), "kind", string(kind))
	}
}

func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.Unix())
}
