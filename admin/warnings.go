package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// The kinds of notice that announce a later failure. The metric objstore_cluster_warnings counts each.
const (
	KindCertificate    FindingKind = "certificate_expiring" // a certificate is near its end, or past it
	KindBackup         FindingKind = "backup_overdue"       // no backup is recorded within OBJ_BACKUP_MAX_AGE
	KindBackupFailed   FindingKind = "backup_failed"        // the last backup, or the last of a scheduled job, has failed
	KindBackupRoom     FindingKind = "backup_lacks_room"    // fewer backups fit than --keep asks for
	KindSettingsDiffer FindingKind = "settings_differ"      // nodes differ in a setting that must match
	KindStartFile      FindingKind = "start_would_fail"     // a key or certificate file would fail a node's next start
	KindNodeKeysDiffer FindingKind = "node_keys_differ"     // nodes seal their drives with different keys
)

func (e emitter) warnings(counts map[FindingKind]int) {
	const help = "Warnings in admin info that announce a later failure. Only the leader of group 0 exports it."
	for _, kind := range []FindingKind{KindCertificate, KindBackup, KindBackupFailed, KindBackupRoom,
		KindSettingsDiffer, KindStartFile, KindNodeKeysDiffer} {
		e.gauge("cluster_warnings", help, float64(counts[kind]), "kind", string(kind))
	}
}

func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.Unix())
}

// writeRecoveryRows prints what a restart or a recovery depends on. row omits an empty text.
func (i *Info) writeRecoveryRows(row func(label, text string)) {
	row("node key", i.nodeKeyText())
	if !i.LastBackup.IsZero() {
		row("last backup", ago(i.Time.Sub(i.LastBackup))+" ago, at "+i.LastBackup.UTC().Format(time.DateTime)+" UTC")
	}
}

// nodeKeyText returns a bare ID only if every node has confirmed it, because the operator then
// deletes the previous key.
func (i *Info) nodeKeyText() string {
	const unknown = "none reported"
	nodes := map[string][]string{}
	for _, n := range i.Nodes {
		id := cmp.Or(n.NodeKeyID, unknown)
		nodes[id] = append(nodes[id], n.Name)
	}
	if len(nodes[unknown]) == len(i.Nodes) {
		return ""
	}
	parts := slices.Sorted(maps.Keys(nodes))
	if len(parts) == 1 {
		return parts[0]
	}
	for n, id := range parts {
		parts[n] = id + " on " + enumerate("node", nodes[id])
	}
	return strings.Join(parts, "; ")
}
