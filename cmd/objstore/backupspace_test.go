package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/backup"
	"objstore/internal/ident"
	"objstore/internal/test/must"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

func TestMain(m *testing.M) {
	if err := testenv.PrivateMounts(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// backupUnit is the space that one backup of these tests takes.
const backupUnit = 256 << 10

// smallFolder is a folder on a file system of its own, and an admin port that serves backups.
type smallFolder struct {
	t       *testing.T
	dir     string
	keyFile string
	public  *backup.PublicKey
	cluster ident.ID
	own     string // a backup of one unit
	server  *httptest.Server

	mu struct {
		sync.Mutex
		serve   func(w http.ResponseWriter, download int)
		rates   []string // of each download
		reports []admin.BackupReport
	}
}

// newSmallFolder has room for the given number of units and a half, beside the automatic reserve.
func newSmallFolder(t *testing.T, units int, mountOptions ...string) *smallFolder {
	f := &smallFolder{t: t, dir: t.TempDir(), keyFile: filepath.Join(t.TempDir(), "key"), cluster: ident.New()}
	options := append(mountOptions, fmt.Sprint("size=", (units*backupUnit+backupUnit/2)*10/9))
	if err := unix.Mount("none", f.dir, "tmpfs", 0, strings.Join(options, ",")); err != nil {
		t.Skipf("mount a tmpfs: %v (uid %d)", err, os.Getuid())
	}
	t.Cleanup(func() { must.Succeed(t, unix.Unmount(f.dir, unix.MNT_DETACH)) })
	run(t, nil, "admin", "backup", "keygen", f.keyFile)
	var err error
	_, f.public, err = backup.ReadKeyFile(f.keyFile)
	must.Succeed(t, err)
	f.own = f.sized(1)
	f.send(f.own)
	f.server = httptest.NewServer(f)
	t.Cleanup(f.server.Close)
	return f
}

func (f *smallFolder) sized(units int) string {
	return backupOf(f.t, f.cluster, f.public, units*backupUnit-4096)
}

func (f *smallFolder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var report admin.BackupReport
	isReport := json.NewDecoder(r.Body).Decode(&report) == nil
	f.mu.Lock()
	serve := f.mu.serve
	download := len(f.mu.rates)
	if isReport {
		f.mu.reports = append(f.mu.reports, report)
	} else if r.Method == http.MethodGet {
		f.mu.rates = append(f.mu.rates, r.URL.Query().Get("rate"))
	}
	f.mu.Unlock()
	if r.Method == http.MethodGet {
		serve(w, download)
	} else {
		fmt.Fprint(w, "{}")
	}
}

func (f *smallFolder) handle(serve func(w http.ResponseWriter, download int)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.serve = serve
	f.mu.rates = nil
}

// send serves the contents in turn, and then repeats the last.
func (f *smallFolder) send(contents ...string) {
	f.handle(func(w http.ResponseWriter, download int) { fmt.Fprint(w, contents[min(download, len(contents)-1)]) })
}

// lastReport returns and forgets the last report, which is empty if there is none.
func (f *smallFolder) lastReport() (last admin.BackupReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.mu.reports); n > 0 {
		last = f.mu.reports[n-1]
	}
	f.mu.reports = nil
	return last
}

func (f *smallFolder) dated(year int) string {
	return filepath.Join(f.dir, fmt.Sprintf("objstore-%d0101T000000Z.backup", year))
}

func (f *smallFolder) write(path, content string) {
	must.Succeed(f.t, os.WriteFile(path, []byte(content), 0o600))
}

// seed saves a good backup for each year.
func (f *smallFolder) seed(years ...int) {
	for _, year := range years {
		f.write(f.dated(year), f.own)
	}
}

func (f *smallFolder) files() []string {
	paths, err := filepath.Glob(filepath.Join(f.dir, "*"))
	must.Succeed(f.t, err)
	return paths
}

func (f *smallFolder) run(args ...string) (code int, out, errs string) {
	environ := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=s", "OBJSTORE_ADMIN_ENDPOINT=" + f.server.URL}
	return run(f.t, environ, append([]string{"admin", "backup", "--json", "--key-file", f.keyFile}, args...)...)
}

// take runs a backup with --keep 48. It must fail with the text, or succeed if that is empty, and delete exactly these files.
func (f *smallFolder) take(failure string, gone []string, flags ...string) admin.BackupReport {
	f.t.Helper()
	want := slices.DeleteFunc(f.files(), func(path string) bool { return slices.Contains(gone, path) })
	code, out, errs := f.run(append([]string{f.dir, "--keep", "48"}, flags...)...)
	var result backupResult
	if json.Unmarshal([]byte(out), &result) == nil {
		want = slices.Sorted(slices.Values(append(want, result.File)))
	}
	if (code == exitOK) != (failure == "") || !strings.Contains(errs, failure) || !slices.Equal(f.files(), want) {
		f.t.Fatalf("status %d, want the failure %q: %s\nhave %q\nwant %q", code, failure, errs, f.files(), want)
	}
	for _, path := range gone {
		if !strings.Contains(errs, "Deleted "+path) {
			f.t.Errorf("the deletion of %s is not mentioned: %s", path, errs)
		}
	}
	report := f.lastReport()
	if (report.Failure == "") != (failure == "") || !strings.Contains(report.Failure, failure) {
		f.t.Errorf("reported %+v, want the failure %q", report, failure)
	}
	return report
}

func (f *smallFolder) years(years ...int) (paths []string) {
	for _, year := range years {
		paths = append(paths, f.dated(year))
	}
	return paths
}

func (f *smallFolder) wantFit(report admin.BackupReport, fit int) {
	f.t.Helper()
	if report.Fit != fit || !strings.HasPrefix(report.Folder, f.dir) {
		f.t.Errorf("reported %+v, want room for %d", report, fit)
	}
}

func TestABackupWithoutRoomDeletesOnlyItsOldest(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 6)
	elsewhere := filepath.Join(t.TempDir(), "target")
	f.write(elsewhere, f.own)
	must.Succeed(t, os.Symlink(elsewhere, f.dated(1990)))
	f.write(f.dated(1991), backupOf(t, ident.New(), f.public, backupUnit-4096))
	f.write(f.dated(1992), "no backup")
	f.seed(1993, 2001, 2002, 2003)
	must.Succeed(t, os.Link(f.dated(1993), filepath.Join(f.dir, "linked")))
	f.write(filepath.Join(f.dir, "monday.backup"), f.own)
	f.take("", f.years(2001))
}

func TestTheNewestGoodBackupSurvives(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(string) string{
		"truncated": func(s string) string { return s[:len(s)-1] },
		"corrupt":   func(s string) string { return s[:len(s)/2] + "damage" + s[len(s)/2+6:] },
	} {
		t.Run(name, func(t *testing.T) {
			f := newSmallFolder(t, 2)
			f.seed(2001)
			f.write(f.dated(2002), damage(f.own))
			f.take("", f.years(2002))
		})
	}
	f := newSmallFolder(t, 1)
	f.seed(2001)
	f.take("beside the newest backup", nil)
	f.take("beside the newest backup", nil, "--keep", "1")
}

func TestBackupsFromAWrongClockNeitherStayNorDisplaceTheNewest(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.seed(2001, 2002, 2998, 2999)
	f.take("", f.years(2998))

	f = newSmallFolder(t, 2)
	f.seed(2001, 2999)
	f.take(filepath.Base(f.dated(2999))+" is kept too", nil)
	must.Succeed(t, os.Remove(f.dated(2999)))
	f.take("", nil)
}

func TestNoBackupIsDeletedInVain(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.seed(2001, 2002, 2003, 2004)
	f.send(f.own[:len(f.own)-1])
	f.take("incomplete", nil)
	f.handle(func(w http.ResponseWriter, _ int) { w.WriteHeader(http.StatusServiceUnavailable) })
	f.take("503", nil)
	f.send(f.sized(4))
	f.take("has room for only 896 KiB", nil)
	f.send(f.sized(3))
	f.take("", f.years(2001, 2002, 2003))
}

func TestABackupMayChangeItsSizeAtAnyTime(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 5)
	f.seed(2001, 2002, 2003, 2004, 2005)
	f.send(f.own, f.sized(2))
	f.take("", f.years(2001, 2002))

	f = newSmallFolder(t, 4)
	f.write(f.dated(2001), f.sized(3))
	f.take("", nil)
}

func TestLeftoversOfKilledRunsGoBeforeBackups(t *testing.T) {
	t.Parallel()
	for _, age := range []time.Duration{0, time.Hour, -365 * 24 * time.Hour} {
		f := newSmallFolder(t, 5)
		f.seed(2001, 2002)
		running, err := newfile.Create(f.dir)
		must.Succeed(t, err)
		t.Cleanup(running.Discard)
		_, err = io.WriteString(running, f.own)
		must.Succeed(t, err)
		killed := filepath.Join(f.dir, ".objstore-killed.partial")
		f.write(killed, f.own[:len(f.own)-1])
		f.write(filepath.Join(f.dir, ".objstore-other.partial"), backupOf(t, ident.New(), f.public, backupUnit-4096))
		for _, path := range f.files() {
			must.Succeed(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
		}
		f.take("", []string{killed})
	}
}

func TestABackupLeavesTheReserveFree(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 20) // the reserve is more than two units
	f.write(filepath.Join(f.dir, "other"), strings.Repeat("x", 20*backupUnit))
	f.take("lower --min-free", nil)
	file := filepath.Join(f.dir, "file")
	if code, _, errs := f.run(file); code != exitFailed || !strings.Contains(errs, "--min-free") || len(f.files()) != 1 {
		t.Errorf("a single file: status %d, files %q: %s", code, f.files(), errs)
	}
	f.wantFit(f.take("", nil, "--min-free", "0"), 2)

	const terabytes = 100 << 40
	must.Succeed(t, unix.Mount("none", f.dir, "tmpfs", unix.MS_REMOUNT, fmt.Sprint("size=", terabytes)))
	if s := newBackupFolder(env{}, f.dir, autoSize).space(); s.reserve != 4<<30 {
		t.Errorf("a large file system has %+v", s)
	}
}

// The other program takes all that is free, so the next write fails although the last look allowed it.
func TestAnotherProgramFillsTheDiskDuringABackup(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.seed(2001, 2002, 2003)
	other := filepath.Join(f.dir, "other")
	f.write(other, "")
	f.handle(func(w http.ResponseWriter, download int) {
		fmt.Fprint(w, f.own[:len(f.own)/2])
		if download == 0 {
			_ = http.NewResponseController(w).Flush()
			f.awaitDrafts(1, len(f.own)/2)
			_ = os.WriteFile(other, make([]byte, 4*backupUnit), 0o600)
		}
		fmt.Fprint(w, f.own[len(f.own)/2:])
	})
	f.take("", f.years(2001))
}

func (f *smallFolder) awaitDrafts(count, size int) {
	testwait.Await(f.t, "the drafts", func() error {
		drafts := slices.DeleteFunc(f.files(), func(path string) bool {
			info, err := os.Stat(path)
			return err != nil || !strings.HasSuffix(path, ".partial") || info.Size() != int64(size)
		})
		if len(drafts) != count {
			return fmt.Errorf("got %q", drafts)
		}
		return nil
	})
}

func TestABackupNoticesTheShrinkingRoomBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 100)
	file, err := newBackupFile(t.Context(), newBackupFolder(env{}, f.dir, 10*backupUnit), false)
	must.Succeed(t, err)
	defer file.close()
	chunk := make([]byte, backupUnit)
	_, err = file.Write(chunk)
	must.Succeed(t, err)
	f.write(filepath.Join(f.dir, "other"), strings.Repeat("x", 50*backupUnit))
	for err == nil {
		_, err = file.Write(chunk)
	}
	if room := file.folder.space().room; room < 0 || room >= backupUnit {
		t.Errorf("stopped with a room of %d bytes: %v", room, err)
	}
}

func TestABackupWithoutAnInodeDeletesOneFile(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 20, "nr_inodes=4") // one is the folder's
	f.seed(2001, 2002, 2003)
	f.wantFit(f.take("", f.years(2001)), 3)

	f = newSmallFolder(t, 20, "nr_inodes=2")
	f.wantFit(f.take("", nil), 1)
	f.take("check its quota and its inodes", nil)
}

// An open file keeps its space, as a snapshot does.
func TestDeletingStopsIfItFreesNothing(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.seed(1991, 1992, 1993, 1994) // before the simulated time
	first, err := os.Open(f.dated(1991))
	must.Succeed(t, err)
	second, err := os.Open(f.dated(1992))
	must.Succeed(t, err)
	synctest.Test(t, func(t *testing.T) {
		folder := newBackupFolder(env{err: io.Discard}, f.dir, autoSize)
		err := folder.makeRoom(t.Context(), f.cluster, backupUnit, 0)
		if err == nil || !slices.Equal(f.files()[1:], f.years(1992, 1993, 1994)) {
			t.Errorf("%v, with %q left", err, f.files())
		}
		err = folder.makeRoom(t.Context(), f.cluster, backupUnit, 0)
		note := f.files()[0]
		if err == nil || !strings.Contains(err.Error(), "delete "+note) || !slices.Equal(f.files()[1:], f.years(1992, 1993, 1994)) {
			t.Errorf("the next run: %v, with %q left", err, f.files())
		}
		must.Succeed(t, os.Remove(note))
		time.AfterFunc(freeSpaceTimeout/2, func() { _ = second.Close() })
		err = folder.makeRoom(t.Context(), f.cluster, backupUnit, 0)
		if err != nil || !slices.Equal(f.files(), f.years(1993, 1994)) {
			t.Errorf("space that comes back late: %v, with %q left", err, f.files())
		}
	})
	must.Succeed(t, first.Close())
}

func TestDeletingResumesWhenHeldSpaceReturns(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.seed(1991, 1992, 1993, 1994)
	held, err := os.Open(f.dated(1991))
	must.Succeed(t, err)
	synctest.Test(t, func(t *testing.T) {
		folder := newBackupFolder(env{err: io.Discard}, f.dir, autoSize)
		if err := folder.makeRoom(t.Context(), f.cluster, 2*backupUnit, 0); err == nil {
			t.Error("a held file has made room")
		}
		must.Succeed(t, held.Close())
		if err := folder.makeRoom(t.Context(), f.cluster, 2*backupUnit, 0); err != nil || !slices.Equal(f.files(), f.years(1993, 1994)) {
			t.Errorf("%v, with %q left", err, f.files())
		}
	})
}

func TestKeepDoesNotCountBackupsThatWereCutShort(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 10)
	f.seed(2000, 2001, 2002, 2003)
	must.Succeed(t, os.Truncate(f.dated(2002), backupUnit/2))
	must.Succeed(t, os.Truncate(f.dated(2003), backupUnit/2))
	code, _, errs := f.run(f.dir, "--keep", "2")
	if code != exitOK || !slices.Equal(f.files()[:3], f.years(2001, 2002, 2003)) || !strings.Contains(errs, f.dated(2003)+" is incomplete") {
		t.Errorf("status %d, with %q left: %s", code, f.files(), errs)
	}
}

func TestWithoutLocksADraftIsDeadAfterThreeMinutes(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	draft := filepath.Join(f.dir, ".objstore-1.partial")
	f.write(draft, f.own[:len(f.own)/2])
	cluster, err := clusterOfBackup(draft)
	must.Succeed(t, err)
	for age, want := range map[time.Duration]int{2 * time.Minute: 0, 4 * time.Minute: 1} {
		folder := newBackupFolder(env{}, f.dir, 0)
		folder.probeLock = func(string) error { return unix.ENOLCK }
		must.Succeed(t, os.Chtimes(draft, time.Time{}, folder.began.Add(-age)))
		if _, leftovers, err := folder.list(cluster); err != nil || len(leftovers) != want {
			t.Errorf("after %s: %d leftovers, want %d: %v", age, len(leftovers), want, err)
		}
	}
}

// Another run must not delete a draft that is complete but has no name yet.
func TestADraftStaysUntilItsCommandEnds(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 2)
	f.seed(2001)
	running, err := newfile.Create(f.dir)
	must.Succeed(t, err)
	t.Cleanup(running.Discard)
	_, err = io.WriteString(running, f.own)
	must.Succeed(t, errors.Join(err, running.Finish()))
	f.take(".partial takes room too", nil)
	must.Succeed(t, running.Publish(f.dated(2002), false))
	running.Discard()
	f.take("", f.years(2001))
}

func TestABackupIsNotFinishedInsideTheReserve(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	file, err := newBackupFile(t.Context(), newBackupFolder(env{}, f.dir, 2*backupUnit), false)
	must.Succeed(t, err)
	defer file.close()
	_, err = file.Write(make([]byte, backupUnit))
	must.Succeed(t, err)
	f.write(filepath.Join(f.dir, "other"), strings.Repeat("x", 3*backupUnit))
	if err := file.finish(backupUnit); err == nil {
		t.Error("the backup was finished")
	}
}

func TestABackupWhoseResultCannotBePrintedHasNotFailed(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	must.Succeed(t, err)
	defer func() { must.Succeed(t, full.Close()) }()
	e := env{out: full, err: full, environ: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=s", "OBJSTORE_ADMIN_ENDPOINT=" + f.server.URL}}
	execute(t.Context(), []string{"admin", "backup", f.dir, "--key-file", f.keyFile, "--keep", "2"}, e)
	if report := f.lastReport(); report.Failure != "" || report.Keep != 2 {
		t.Errorf("reported %+v", report)
	}
}

func TestTwoBackupsAtOnceAreBothSaved(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.seed(2001, 2002)
	var both sync.WaitGroup
	both.Add(2)
	f.handle(func(w http.ResponseWriter, _ int) {
		both.Done()
		both.Wait()
		fmt.Fprint(w, f.own)
	})
	var runs sync.WaitGroup
	for range 2 {
		runs.Go(func() {
			if code, _, errs := f.run(f.dir, "--keep", "48"); code != exitOK {
				t.Errorf("status %d: %s", code, errs)
			}
		})
	}
	runs.Wait()
	if files := f.files(); len(files) != 4 {
		t.Errorf("the folder has %q", files)
	}
}

func TestTheClusterLearnsOfFailuresButNotOfMistypedCommands(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	f.wantFit(f.take("", nil), 4)
	f.take("--key-file", nil, "--key-file", f.keyFile+".missing")
	f.take("--rate", nil, "--rate", "1KiB")
	const secret = "AGE-SECRET-KEY-PQ-1QQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQ"
	if report := f.take("--key-file", nil, "--key-file", secret); strings.Contains(report.Failure, secret) {
		t.Errorf("the report has the key: %s", report.Failure)
	}
	must.Succeed(t, unix.Mount("none", f.dir, "tmpfs", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	f.take("read-only file system", nil)
	for args, want := range map[string]string{
		f.dir + "/unmounted --keep 1": "needs a folder",
		f.dir + "/file":               "read-only",
		f.files()[0]:                  "",
		f.dir + "/file --rate 1KiB":   "",
	} {
		code, _, _ := f.run(strings.Fields(args)...)
		if got := f.lastReport().Failure; code == exitOK || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: status %d, reported %q, want %q", args, code, got, want)
		}
	}
}

func TestAnExplicitRateIsLeftToTheNode(t *testing.T) {
	t.Parallel()
	f := newSmallFolder(t, 4)
	rates := map[string]string{"auto": "0", "0": "0", "1MiB": "1048576"}
	var want []string
	for _, flag := range slices.Sorted(maps.Keys(rates)) {
		if code, _, errs := f.run(filepath.Join(f.dir, flag), "--rate", flag); code != exitOK {
			t.Fatal(errs)
		}
		want = append(want, rates[flag])
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.mu.rates, want) {
		t.Errorf("asked for %q, want %q", f.mu.rates, want)
	}
}
