package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// BackupManager takes backups, and records what became of them.
type BackupManager interface {
	// WriteBackup writes a backup file (docs/formats/backup.md). After an error, what it has written is not a valid file.
	WriteBackup(ctx context.Context, req admin.BackupRequest, w io.Writer) error
	// RecordBackup notes that the backup which began at this time is on stable storage.
	RecordBackup(ctx context.Context, began time.Time) error
	// ReportBackup notes that a backup has failed, or how many backups fit.
	ReportBackup(ctx context.Context, report admin.BackupReport) error
}

func (a *api) backup(r *http.Request, w io.Writer) error {
	q := r.URL.Query()
	rate, err := strconv.ParseInt(q.Get("rate"), 10, 64)
	if err != nil || (rate != 0 && rate < admin.MinBackupRateBytes) {
		return oerr.Errorf("admin.backup", oerr.InvalidArgument, "rate: invalid value %.40q; use 0, or at least %d bytes per second", q.Get("rate"), admin.MinBackupRateBytes)
	}
	return a.node.WriteBackup(r.Context(), admin.BackupRequest{PublicKey: q.Get("key"), RateBytes: rate}, w)
}

// backupSaved is logged as a change, because it ends the warning about backups.
func (a *api) backupSaved(ctx context.Context, c *call) (any, error) {
	text := c.URL.Query().Get("time")
	began, err := time.Parse(time.RFC3339, text)
	if err != nil || began.Unix() <= 0 {
		return nil, oerr.Errorf("admin.backup", oerr.InvalidArgument,
			"time: invalid value %.40q; use the time in the backup's header, such as 2030-01-02T03:04:05Z", text)
	}
	c.detail = "time=" + began.UTC().Format(time.RFC3339)
	return done{}, a.node.RecordBackup(ctx, began)
}

func (a *api) backupReport(ctx context.Context, c *call) (any, error) {
	var report admin.BackupReport
	if err := c.decode(&report); err != nil {
		return nil, err
	}
	if report.Keep < 0 || report.Fit < 0 || (report.Failure == "" && report.Keep == 0) {
		return nil, oerr.Errorf("admin.backup", oerr.InvalidArgument,
			"invalid report: give failure, or a keep of at least 1; neither keep nor fit may be negative")
	}
	c.detail = fmt.Sprintf("failed=%t keep=%d fit=%d", report.Failure != "", report.Keep, report.Fit)
	return done{}, a.node.ReportBackup(ctx, report)
}
