package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"objstore/iam/audit"
	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// MinBackupRateBytes is the lowest pace of a backup, in bytes per second. A slower one would let its snapshots expire.
const MinBackupRateBytes = 64 << 10

// BackupWriter is an optional extension of Node. It serves GET /v1/backup.
type BackupWriter interface {
	// WriteBackup writes a backup file (docs/formats/backup.md). After an error, what it has written is not a valid file.
	WriteBackup(ctx context.Context, req BackupRequest, w io.Writer) error
}

// BackupRequest asks for a backup. It has no secret, because the admin port may be plain HTTP.
type BackupRequest struct {
	PublicKey string // an age recipient
	RateBytes int64  // bytes of rows per second: at least MinBackupRateBytes, or 0 for no limit
}

func (a *api) backup(r *http.Request, w io.Writer) error {
	q := r.URL.Query()
	rate, err := strconv.ParseInt(q.Get("rate"), 10, 64)
	if err != nil || (rate != 0 && rate < MinBackupRateBytes) {
		return oerr.Errorf("admin.backup", oerr.InvalidArgument, "rate: invalid value %.40q; use 0, or at least %d bytes per second", q.Get("rate"), MinBackupRateBytes)
	}
	return a.backups.WriteBackup(r.Context(), BackupRequest{PublicKey: q.Get("key"), RateBytes: rate}, w)
}

// Backup returns a backup file as the node writes it. The caller closes it. The end of the stream does not mean success: a
// complete file ends with its signature.
func (c *Client) Backup(ctx context.Context, req BackupRequest) (io.ReadCloser, error) {
	return c.stream(ctx, "GET", "/v1/backup", fmt.Sprintf("key=%s&rate=%d", sigv4.EscapeQuery(req.PublicKey), req.RateBytes))
}

// backupRecorder is the part of a BackupWriter that serves POST /v1/backup/saved.
type backupRecorder interface {
	RecordBackup(ctx context.Context, began time.Time) error
}

// backupSavedRoute is logged as Changed, because it ends the warning about backups.
func (a *api) backupSavedRoute() route {
	recorder, served := a.backups.(backupRecorder)
	return route{"POST /v1/backup/saved", "admin:CreateBackup", audit.Changed, served,
		a.replyTo(func(ctx context.Context, c *call) (any, error) {
			text := c.URL.Query().Get("time")
			began, err := time.Parse(time.RFC3339, text)
			if err != nil || began.Unix() <= 0 {
				return nil, oerr.Errorf("admin.backup", oerr.InvalidArgument,
					"time: invalid value %.40q; use the time in the backup's header, such as 2030-01-02T03:04:05Z", text)
			}
			c.detail = "time=" + began.UTC().Format(time.RFC3339)
			return struct{}{}, recorder.RecordBackup(ctx, began)
		})}
}

// BackupSaved tells the cluster that a backup is complete and on stable storage, which sets Info.LastBackup. began is the
// time in the backup's header. Nodes of release 0.4 and older record no backups, which is not an error.
func (c *Client) BackupSaved(ctx context.Context, began time.Time) error {
	err := c.call(ctx, "POST", "/v1/backup/saved", "time="+sigv4.EscapeQuery(began.UTC().Format(time.RFC3339Nano)), &struct{}{})
	if oerr.Is(err, oerr.NotImplemented) {
		return nil
	}
	return err
}

// BackupReport is what only the client of a backup knows. It has Failure, or Keep, or both.
type BackupReport struct {
	// Failure is why the backup failed. Status shows up to 900 bytes of it, until a report for the same
	// Folder has none. Without a Folder, any saved backup ends the warning.
	Failure string `json:"failure,omitempty"`

	Host   string `json:"host,omitempty"`   // the machine that ran the command
	Folder string `json:"folder,omitempty"` // where a scheduled job keeps its backups
	Keep   int    `json:"keep,omitempty"`   // how many backups it should hold
	Fit    int    `json:"fit,omitempty"`    // how many it has room for; status warns below Keep, and below 2
}

// backupReporter is the part of a BackupWriter that serves POST /v1/backup/report.
type backupReporter interface {
	ReportBackup(ctx context.Context, report BackupReport) error
}

func (a *api) backupReportRoute() route {
	reporter, served := a.backups.(backupReporter)
	return route{"POST /v1/backup/report", "admin:CreateBackup", audit.Changed, served,
		a.replyTo(func(ctx context.Context, c *call) (any, error) {
			var report BackupReport
			if err := c.decode(&report); err != nil {
				return nil, err
			}
			if report.Keep < 0 || report.Fit < 0 || (report.Failure == "" && report.Keep == 0) {
				return nil, oerr.Errorf("admin.backup", oerr.InvalidArgument,
					"invalid report: give failure, or a keep of at least 1; neither keep nor fit may be negative")
			}
			c.detail = fmt.Sprintf("failed=%t keep=%d fit=%d", report.Failure != "", report.Keep, report.Fit)
			return struct{}{}, reporter.ReportBackup(ctx, report)
		})}
}

// ReportBackup tells the cluster how a backup went, for the warnings in Info. Call it after BackupSaved. Nodes of release
// 0.5 and older take no reports, which is not an error.
func (c *Client) ReportBackup(ctx context.Context, report BackupReport) error {
	body, err := json.Marshal(report)
	if err != nil {
		return err
	}
	err = c.each(ctx, func(endpoint string) error {
		return c.one(ctx, endpoint, "POST", "/v1/backup/report", "", body, &struct{}{})
	})
	if oerr.Is(err, oerr.NotImplemented) {
		return nil
	}
	return err
}
