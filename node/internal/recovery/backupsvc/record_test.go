package backupsvc

import (
	"context"
	"testing"
	"time"

	"objstore/cluster"
)

// recorder is a node whose group 0 takes settings.
type recorder struct{ *node }

func (r recorder) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	r.view.Setting = cmd.Settings
	return cluster.CommandResult{}, nil
}

func TestABackupCountsOnlyOnceItsClientHasSavedIt(t *testing.T) {
	n := newNode(t)
	n.cfg.Source = recorder{n}
	began := must(n.backup(t, 0)).Header.Time
	if len(n.view.Setting) > 0 {
		t.Fatalf("recorded %v without the client", n.view.Setting)
	}
	must(0, n.RecordBackup(t.Context(), began))
	if got := n.view.LastBackup(); got.UnixMilli() != began.UnixMilli() {
		t.Errorf("recorded %s for a backup from %s", got, began)
	}
	must(0, n.RecordBackup(t.Context(), began.AddDate(1, 0, 0)))
	if got := n.view.LastBackup(); got.After(time.Now()) {
		t.Errorf("recorded the future time %s", got)
	}
}
