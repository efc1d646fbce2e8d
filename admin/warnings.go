package admin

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
