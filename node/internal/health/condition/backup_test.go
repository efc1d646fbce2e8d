package condition

import (
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/cli/terminal"
)

func reportBackup(a *advisor, report admin.BackupReport) {
	maps.Copy(a.v.Setting, BackupSettings(a.v, report, a.in.Now))
}

// saveBackup does what a node of release 0.5 does, too.
func saveBackup(a *advisor, began time.Time) {
	a.v.Setting[cluster.SettingLastBackup] = strconv.FormatInt(began.UnixMilli(), 10)
}

func TestAFailedBackupWarnsUntilOneIsSaved(t *testing.T) {
	a := fleet(nil)
	a.in.BackupMaxAge = 0
	a.v.Setting = map[string]string{}
	for _, clockError := range []time.Duration{0, -time.Minute} {
		reportBackup(a, admin.BackupReport{Failure: "the disk is full"})
		wantNotice(t, a, admin.KindBackupFailed, "the last backup failed at 2030-01-01 00:00:00 UTC: the disk is full. Remove")
		saveBackup(a, newYear.Add(clockError))
		wantNotice(t, a, "", "")
	}
}

func TestOneJobsSuccessDoesNotHideAnothersWarnings(t *testing.T) {
	for kind, report := range map[admin.FindingKind]admin.BackupReport{
		admin.KindBackupFailed: {Folder: "/daily", Host: "n1", Failure: "the disk is full"},
		admin.KindBackupRoom:   {Folder: "/daily", Host: "n1", Keep: 7, Fit: 3},
	} {
		a := fleet(nil)
		reportBackup(a, report)
		saveBackup(a, newYear.Add(time.Second))
		reportBackup(a, admin.BackupReport{Folder: "/hourly", Host: "n1", Keep: 48, Fit: 100})
		wantNotice(t, a, kind, "/daily (on n1)")
		reportBackup(a, admin.BackupReport{Folder: "/daily", Host: "n2", Keep: 7, Fit: 8})
		wantNotice(t, a, "", "")
	}
}

func TestTheReportsOfManyJobsAreBounded(t *testing.T) {
	a := fleet(nil)
	for i := range 3 * maxBackupNotes {
		a.in.Now = a.in.Now.Add(time.Second)
		reportBackup(a, admin.BackupReport{Folder: "/" + strconv.Itoa(i), Failure: "no such folder"})
	}
	notices := a.backupNotices()
	if len(notices) != maxBackupNotes || !strings.HasSuffix(notices[0].Text, "/"+strconv.Itoa(2*maxBackupNotes)) {
		t.Errorf("got %+v", notices)
	}
}

func TestStatusWarnsWhileFewerBackupsFitThanWereAskedFor(t *testing.T) {
	a := fleet(nil)
	for _, c := range []struct {
		keep, fit int
		want      string
	}{
		{48, 47, "the folder /b has room for 47 backups, but --keep asks for 48"},
		{48, 48, ""},
		{1, 1, "no room for the next backup"},
		{1, 2, ""},
	} {
		reportBackup(a, admin.BackupReport{Folder: "/b", Keep: c.keep, Fit: c.fit})
		wantNotice(t, a, admin.KindBackupRoom, c.want)
	}
	if changes := BackupSettings(a.v, admin.BackupReport{Keep: 48, Fit: 100}, newYear); len(changes) > 0 {
		t.Errorf("an ordinary backup changes %v", changes)
	}
	reportBackup(a, admin.BackupReport{Keep: 48, Fit: 4})
	reportBackup(a, admin.BackupReport{Failure: "another job"})
	saveBackup(a, newYear.Add(time.Second))
	wantNotice(t, a, admin.KindBackupRoom, "room for 4 backups")
}

func TestTheReportOfAJobThatNoLongerRunsExpires(t *testing.T) {
	for maxAge, lifetime := range map[time.Duration]time.Duration{0: 25 * time.Hour, 8 * oneDay: 8 * oneDay} {
		a := fleet(nil)
		a.in.BackupMaxAge = maxAge
		reportBackup(a, admin.BackupReport{Keep: 48, Fit: 4})
		a.in.Now = newYear.Add(lifetime)
		saveBackup(a, a.in.Now)
		wantNotice(t, a, admin.KindBackupRoom, "room for 4 backups")
		a.in.Now = a.in.Now.Add(time.Second)
		wantNotice(t, a, "", "")
	}
}

func FuzzBackupNote(f *testing.F) {
	for _, seed := range []string{"", "1 2 text", "\x1b[2J\nHEALTHY\xff", strings.Repeat("é", 2000), strings.Repeat("\x00", 400)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parseBackupNote(text)
		value := backupNote{at: newYear, after: newYear.UnixMilli(), text: "file: " + text + ": cause"}.encode()
		n, ok := parseBackupNote(value)
		if !ok || !n.at.Equal(newYear) || !strings.HasPrefix(n.text, "file: ") || !strings.HasSuffix(n.text, ": cause") {
			t.Errorf("%q gives %+v", value, n)
		}
		if len(value) > cluster.MaxSettingValue || !utf8.ValidString(value) || terminal.Line(value) != value {
			t.Errorf("%q is too long, or is no line of text", value)
		}
	})
}
