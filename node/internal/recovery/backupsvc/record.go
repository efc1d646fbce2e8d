package backupsvc

import (
	"context"
	"strconv"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

// RecordBackup notes in group 0 that a client has saved the backup that began at the given time.
//
// Only the client knows that the file is on stable storage. A node can send a whole backup into the
// socket of a client whose disk is full, so WriteBackup records nothing.
func (s *Service) RecordBackup(ctx context.Context, began time.Time) error {
	ms := min(began.UnixMilli(), time.Now().UnixMilli()) // a later time would postpone the warning
	return s.set(ctx, map[string]string{cluster.SettingLastBackup: strconv.FormatInt(ms, 10)})
}

// ReportBackup notes in group 0 why a client's backup failed, or how many backups fit its folder.
func (s *Service) ReportBackup(ctx context.Context, report admin.BackupReport) error {
	v, err := s.cfg.Source.Sync(ctx)
	if err != nil {
		return oerr.Wrap(op, err)
	}
	return s.set(ctx, condition.BackupSettings(v, report, time.Now()))
}

func (s *Service) set(ctx context.Context, settings map[string]string) error {
	if len(settings) == 0 {
		return nil
	}
	_, err := cluster.Exec(ctx, s.cfg.Source, &cluster.Command{Op: cluster.OpSetSetting, Settings: settings})
	return oerr.Wrap(op, err)
}
