package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/admin/watch"
	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/backup"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/machine"
	"objstore/internal/base/parse"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	// maxBackupAttempts covers one to learn the size, one to save it, and one in case it has grown.
	maxBackupAttempts = 3

	backupReportTimeout  = 10 * time.Second
	maxBackupReportBytes = 8 << 10 // of the failure; as JSON, it must fit a request's body
)

// backupRun is one run of objstore admin backup.
type backupRun struct {
	*backupOptions
	env    env
	client *admin.Client
	secret *backup.Key // nil if the key file has only the public half
	public *backup.PublicKey

	folder   *backupFolder
	path     string   // of the backup
	dated    bool     // the run chooses the file's name
	replaces ident.ID // the cluster whose backup --force replaces, if any
	report   admin.BackupReport
}

func runBackup(ctx context.Context, e env, o *backupOptions, name string) error {
	r := &backupRun{backupOptions: o, env: e}
	err := r.setTarget(ctx, name)
	if err != nil && o.keep == 0 {
		return err // A mistyped command is no failed backup, but one with --keep is a scheduled job.
	}
	var result *backupResult
	if err == nil {
		result, err = r.run(ctx)
	}
	if err != nil && (ctx.Err() == nil || o.keep > 0) {
		message := terminal.Redact(oerr.StripOps(oerr.Message(err)), e.environ)
		r.report.Failure = message[:min(len(message), maxBackupReportBytes)]
	}
	if r.report != (admin.BackupReport{}) {
		r.sendReport(ctx, name)
	}
	if result != nil { // A backup has not failed merely because this cannot be printed.
		err = errors.Join(show(e.out, o.json, writeBackupResult, result), err)
	}
	return err
}

// absolute returns the name by which status knows a folder.
func absolute(dir string) string {
	if path, err := filepath.Abs(dir); err == nil {
		return path
	}
	return dir
}

// setTarget checks the arguments, and decides where the backup goes.
func (r *backupRun) setTarget(ctx context.Context, name string) (err error) {
	r.path, err = outputPath(name)
	switch {
	case err != nil:
		return usage(fmt.Errorf("FILE: %w", err))
	case r.path == "-":
		return usage(errors.New("a backup cannot go to standard output; name a file or a folder"))
	case r.key == "":
		return usage(errors.New("--key-file is required; create a key with: objstore admin backup keygen FILE"))
	case r.rateBytes > 0 && r.rateBytes < admin.MinBackupRateBytes:
		return usage(fmt.Errorf("--rate: use at least %s, or 0 for no limit", parse.FormatSize(admin.MinBackupRateBytes)))
	}
	if info, err := os.Stat(r.path); err == nil && info.IsDir() {
		r.path = nextBackupPath(ctx, r.path)
		r.dated = true
	} else if r.keep > 0 {
		return usage(fmt.Errorf("--keep needs a folder that exists, which %s is not; create or mount it", r.path))
	}
	if at := machine.MissingMount(absolute(filepath.Dir(r.path))); at != "" {
		return usage(fmt.Errorf("/etc/fstab lists %s, but it is not mounted, so the backup would land on the disk below it; mount it", at))
	}
	r.folder = newBackupFolder(r.env, filepath.Dir(r.path), r.minFree)
	if r.dated {
		return nil
	}
	if r.force {
		if r.replaces, err = clusterOfBackup(r.path); err != nil {
			return usage(fmt.Errorf("%w, so --force does not replace it; choose another name", err))
		}
	}
	if err := newfile.Check(r.path, r.force); err != nil {
		return r.notSaved(err)
	}
	return nil
}

func (r *backupRun) notSaved(err error) error {
	if errors.Is(err, fs.ErrExist) {
		return usage(fmt.Errorf("%s exists; choose another name, or pass --force", r.path))
	}
	return fmt.Errorf("no backup was saved: %w", err)
}

func (r *backupRun) run(ctx context.Context) (result *backupResult, err error) {
	if r.secret, r.public, err = backup.ReadKeyFile(r.key); err != nil {
		return result, usage(fmt.Errorf("--key-file: %w", err))
	}
	if r.client, err = r.adminOptions.client(r.env); err != nil {
		return result, err
	}
	summary, err := r.save(ctx)
	if err != nil {
		return result, r.notSaved(err)
	}
	if err := r.client.BackupSaved(ctx, summary.Header.Time); err != nil {
		fmt.Fprintf(r.env.err, "warning: the backup is saved, but objstore admin info will not count it: %s\n",
			terminal.Quote(oerr.Message(err)))
	}
	if r.keep > 0 {
		if err = r.applyKeep(summary); err != nil {
			err = fmt.Errorf("the backup was saved, but --keep failed: %w", err)
		}
	}
	result = describeBackup("Saved", r.path, summary)
	result.Removed = r.folder.removed
	return result, err
}

// save writes the backup, and with --keep makes room for it.
//
// Nobody knows a backup's size in advance, and deleting by a guess would let a job that fails anyway
// destroy the history. So an attempt that runs out of room reads the rest without storing it. Old
// backups are deleted only after that has proved that the cluster delivers a complete backup, and
// that it can fit.
func (r *backupRun) save(ctx context.Context) (*backup.Summary, error) {
	for attempt := 1; ; attempt++ {
		summary, err := r.attempt(ctx)
		if summary == nil || err == nil || attempt == maxBackupAttempts {
			return summary, err
		}
		var margin int64
		if attempt > 1 {
			margin = summary.Bytes / 8
		}
		if err := r.folder.makeRoom(ctx, summary.Header.Cluster, summary.Bytes, margin); err != nil {
			return nil, err
		}
	}
}

// attempt downloads one backup. It returns a summary together with an error only with --keep, for a
// complete backup that lacked room.
func (r *backupRun) attempt(ctx context.Context) (*backup.Summary, error) {
	file, err := newBackupFile(ctx, r.folder, r.keep > 0)
	if err != nil {
		return nil, err
	}
	defer file.close()
	summary, err := r.download(ctx, file)
	if file.failure != nil {
		return nil, file.failure // The reader may have seen it only as a missing part.
	} else if err != nil {
		return nil, err
	}
	if err := file.finish(summary.Bytes); err != nil {
		return nil, err
	} else if file.shortage != nil {
		return summary, file.shortage
	}
	err = file.draft.Publish(r.path, r.force && !r.dated)
	for r.dated && errors.Is(err, fs.ErrExist) && ctx.Err() == nil { // Another run began in the same second.
		r.path = nextBackupPath(ctx, r.folder.dir)
		err = file.draft.Publish(r.path, false)
	}
	if err != nil {
		return nil, err
	}
	return summary, nil
}

// download copies a backup to w, and verifies it on the way.
func (r *backupRun) download(ctx context.Context, w io.Writer) (*backup.Summary, error) {
	stream, err := r.client.Backup(ctx, admin.BackupRequest{PublicKey: r.public.String(), RateBytes: max(r.rateBytes, 0)})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	var source io.Reader = stream
	if r.rateBytes == autoSize {
		source = &backupPacer{ctx: ctx, source: stream}
	}
	meter := watch.NewDisplay(r.env.err, r.env.get("TERM"), r.json).Meter()
	defer meter.Close()
	summary, err := backup.Verify(io.TeeReader(source, w), backup.VerifyOptions{Key: r.secret, Progress: func(p backup.Progress) {
		meter.Bytes(float64(p.GroupsDone)/float64(p.Groups), p.Bytes)
	}})
	switch {
	case err != nil:
		return nil, err
	case summary.Header.KeyID != r.public.ID():
		return nil, backup.ErrWrongKey
	case !r.replaces.IsZero() && r.replaces != summary.Header.Cluster:
		return nil, fmt.Errorf("%s is a backup of cluster %s, and this is cluster %s, so --force does not replace it; choose another name, "+
			"or move that file away", r.path, r.replaces, summary.Header.Cluster)
	}
	return summary, nil
}

// applyKeep deletes the surplus backups after a success, and notes how many fit.
func (r *backupRun) applyKeep(saved *backup.Summary) error {
	pruneErr := r.folder.prune(saved.Header.Cluster, filepath.Base(r.path), r.keep)
	fit, err := r.folder.capacity(saved.Header.Cluster, saved.Bytes)
	if err != nil {
		return errors.Join(pruneErr, err)
	}
	r.report = admin.BackupReport{Keep: r.keep, Fit: fit}
	if fit < max(r.keep, 2) {
		fmt.Fprintf(r.env.err, "warning: %s has room for %d of these backups (%s each), and --keep %d needs room for %d\n",
			absolute(r.folder.dir), fit, humanize.IBytes(uint64(saved.Bytes)), r.keep, r.keep+1)
	}
	return pruneErr
}

// sendReport tells the cluster how the run went, even after an interrupt. If that fails too, the
// run's own error matters more, and status still warns once the last backup is overdue.
func (r *backupRun) sendReport(ctx context.Context, target string) {
	r.report.Host, _ = os.Hostname() // Status can do without it.
	if r.keep > 0 {
		if r.folder != nil {
			target = r.folder.dir
		}
		r.report.Folder = terminal.Redact(absolute(target), r.env.environ)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), backupReportTimeout)
	defer cancel()
	var err error
	if r.client == nil {
		r.client, err = r.adminOptions.client(r.env)
	}
	if err == nil {
		err = r.client.ReportBackup(ctx, r.report)
	}
	if err != nil && r.report.Failure == "" {
		fmt.Fprintf(r.env.err, "warning: objstore admin info will not know how many backups fit: %s\n", terminal.Quote(oerr.Message(err)))
	}
}
