package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"objstore/internal/edge/sigv4"
)

// MinBackupRateBytes is the lowest pace of a backup, in bytes per second. A slower one would let its snapshots expire.
const MinBackupRateBytes = 64 << 10

// BackupRequest asks for a backup. It has no secret, because the admin port may be plain HTTP.
type BackupRequest struct {
	PublicKey string // an age recipient
	RateBytes int64  // bytes of rows per second: at least MinBackupRateBytes, or 0 for no limit
}

// Backup returns a backup file as the node writes it. The caller closes it. The end of the stream does not mean success: a
// complete file ends with its signature.
func (c *Client) Backup(ctx context.Context, req BackupRequest) (io.ReadCloser, error) {
	return c.stream(ctx, "GET", "/v1/backup", fmt.Sprintf("key=%s&rate=%d", sigv4.EscapeQuery(req.PublicKey), req.RateBytes))
}

// BackupSaved tells the cluster that a backup is complete and on stable storage, which sets Info.LastBackup. began is the
// time in the backup's header.
func (c *Client) BackupSaved(ctx context.Context, began time.Time) error {
	return c.call(ctx, "POST", "/v1/backup/saved", "time="+sigv4.EscapeQuery(began.UTC().Format(time.RFC3339Nano)), &struct{}{})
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

// ReportBackup tells the cluster how a backup went, for the warnings in Info. Call it after BackupSaved.
func (c *Client) ReportBackup(ctx context.Context, report BackupReport) error {
	body, err := json.Marshal(report)
	if err != nil {
		return err
	}
	return c.each(ctx, func(endpoint string) error {
		return c.one(ctx, endpoint, "POST", "/v1/backup/report", "", body, &struct{}{})
	})
}
