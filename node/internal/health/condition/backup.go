package condition

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
)

// The backup command runs outside the nodes, so only it knows that a disk is full or a key file is
// missing. It reports that, and group 0 keeps the last report of each kind as a setting.
//
// An hourly job that works must not hide a daily one that fails. So the settings of a scheduled job
// end with a hash of its folder, and only its own next report ends its warnings. The failure of a
// single backup names the last one that was saved before it, and counts while that is still the last.
const (
	settingBackupFailure = "backup.failure"
	settingBackupRoom    = "backup.room"

	// maxBackupNotes bounds the settings of each kind. The oldest gives way.
	maxBackupNotes = 8
	// maxBackupNoteBytes leaves room for the other fields within cluster.MaxSettingValue.
	maxBackupNoteBytes = 900
	// minBackupNoteLifetime is how long a report of a job that no longer runs is shown, unless
	// OBJ_BACKUP_MAX_AGE is longer.
	minBackupNoteLifetime = 25 * time.Hour
	// clockSlack is how far in the future a backup may seem to be. A later one was recorded by a
	// wrong clock, and would hide the lack of backups until then.
	clockSlack = time.Hour

	backupCommand = "objstore admin backup FILE --key-file KEYFILE"
)

// backupNote is the value of one of those settings.
type backupNote struct {
	at    time.Time
	after int64 // View.LastBackup at that time, in Unix milliseconds
	text  string
}

// encode escapes the text, which comes from a client. A long one loses its middle, because an error
// begins with the file's name and ends with the cause.
func (n backupNote) encode() string {
	text := terminal.Line(n.text)
	if len(text) > maxBackupNoteBytes {
		const gap = " ... "
		const half = (maxBackupNoteBytes - len(gap)) / 2
		text = strings.ToValidUTF8(text[:half]+gap+text[len(text)-half:], "")
	}
	return fmt.Sprintf("%d %d %s", n.at.UnixMilli(), n.after, text)
}

func parseBackupNote(value string) (note backupNote, ok bool) {
	fields := strings.SplitN(value, " ", 3)
	if len(fields) != 3 {
		return backupNote{}, false
	}
	at, atErr := strconv.ParseInt(fields[0], 10, 64)
	after, afterErr := strconv.ParseInt(fields[1], 10, 64)
	return backupNote{time.UnixMilli(at), after, fields[2]}, atErr == nil && afterErr == nil
}

// BackupSettings returns the settings of group 0 that must change to record a report.
func BackupSettings(v *cluster.View, report admin.BackupReport, now time.Time) map[string]string {
	var job, host string
	if report.Folder != "" {
		job = fmt.Sprintf(".%08x", crc32.ChecksumIEEE([]byte(report.Folder)))
	}
	if report.Host != "" {
		host = " (on " + report.Host + ")"
	}
	changes := map[string]string{}
	set := func(kind, text string) {
		if text == "" {
			if v.Setting[kind+job] != "" {
				changes[kind+job] = ""
			}
			return
		}
		others := slices.DeleteFunc(backupSettingNames(v, kind), func(name string) bool { return name == kind+job })
		for _, name := range others[:max(0, len(others)+1-maxBackupNotes)] {
			changes[name] = ""
		}
		changes[kind+job] = backupNote{at: now, after: max(v.LastBackup().UnixMilli(), 0), text: text}.encode()
	}
	switch {
	case report.Failure == "":
		set(settingBackupFailure, "")
	case job == "":
		set(settingBackupFailure, report.Failure+host)
	default:
		set(settingBackupFailure, report.Failure+"; the job saves into "+report.Folder+host)
	}
	switch {
	case report.Keep == 0: // The report says nothing about room.
	case report.Fit < report.Keep:
		set(settingBackupRoom, fmt.Sprintf("the folder %s has room for %s, but --keep asks for %d",
			report.Folder+host, count(report.Fit, "backup"), report.Keep))
	case report.Fit < 2:
		set(settingBackupRoom, "the folder "+report.Folder+host+" has no room for the next backup beside the newest")
	default:
		set(settingBackupRoom, "")
	}
	return changes
}

// backupSettingNames returns the settings of one kind, oldest first.
func backupSettingNames(v *cluster.View, kind string) []string {
	names := slices.DeleteFunc(sortedKeys(v.Setting), func(name string) bool {
		return !strings.HasPrefix(name, kind) || v.Setting[name] == ""
	})
	slices.SortStableFunc(names, func(x, y string) int {
		first, _ := parseBackupNote(v.Setting[x])
		second, _ := parseBackupNote(v.Setting[y])
		return first.at.Compare(second.at)
	})
	return names
}

func (a *advisor) backupNotices() (notices []finding) {
	for _, name := range backupSettingNames(a.v, settingBackupFailure) {
		n, recent := a.recentBackupNote(name)
		if recent && (name != settingBackupFailure || n.after == max(a.v.LastBackup().UnixMilli(), 0)) {
			notices = append(notices, notice(admin.KindBackupFailed, "cluster", "the last backup failed at "+utc(n.at)+": "+n.text,
				say("Remove the cause, and run the backup again.")))
		}
	}
	for _, name := range backupSettingNames(a.v, settingBackupRoom) {
		if n, recent := a.recentBackupNote(name); recent {
			notices = append(notices, notice(admin.KindBackupRoom, "cluster", n.text,
				say("Give it room for one backup more than --keep: add space, or lower --keep.")))
		}
	}
	return append(notices, a.overdueBackupNotices()...)
}

func (a *advisor) recentBackupNote(setting string) (backupNote, bool) {
	n, ok := parseBackupNote(a.v.Setting[setting])
	return n, ok && a.in.Now.Sub(n.at) <= max(a.in.BackupMaxAge, minBackupNoteLifetime)
}

// overdueBackupNotices is silent about a cluster without buckets, which has nothing to lose yet.
func (a *advisor) overdueBackupNotices() []finding {
	if a.in.BackupMaxAge == 0 || len(a.v.Buckets) == 0 {
		return nil
	}
	last := a.v.LastBackup()
	var text string
	switch age := a.in.Now.Sub(last); {
	case last.IsZero():
		text = "no backup of the metadata is recorded"
	case age < -clockSlack:
		text = "the age of the last backup is unknown, because it is dated " + utc(last)
	case age > a.in.BackupMaxAge:
		text = fmt.Sprintf("the last backup is from %s, more than %s ago", utc(last), parse.FormatDuration(a.in.BackupMaxAge))
	default:
		return nil
	}
	return []finding{notice(admin.KindBackup, "cluster", text,
		offer("Check the scheduled job, such as objstore-backup.timer, or take one now", backupCommand)...)}
}
