package replicas

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/test/patience"
	"objstore/metadata/host"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/viewtest"
)

func TestAnEmptyReplicaThatWasNeverFilledIsDeleted(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	calls := handlers{}
	h, source := newHosts(t, 1, calls)
	changer := NewChanger(h, source)
	changer.Serve(calls.handle)
	drive := func(id ident.Drive) *driveHost {
		return openDrive(t, h, folder.Folder{Dir: t.TempDir(), Identity: cluster.Identity{Drive: id, Incarnation: 1}}, false)
	}
	v := viewtest.New(1, 0)
	founders := v.Groups[1].Replicas
	must(t, drive(1).create(ctx, 1, founders[0].ID, founders))
	spare := drive(2)
	must(t, spare.create(ctx, 1, host.ReplicaID(2, 1), nil))
	must(t, retrylog.Until(ctx, slog.New(slog.DiscardHandler), "", func(ctx context.Context) error {
		_, err := changer.Status(ctx, 1)
		return err
	}))

	keeper, now := NewKeeper(h, source, changer), time.Now()
	for _, step := range []struct {
		after time.Duration
		kept  bool
	}{{0, true}, {emptyGrace - 1, true}, {1, false}} {
		now = now.Add(step.after)
		_, err := keeper.dropRemoved(ctx, v, now)
		must(t, err)
		if _, kept := spare.held(1); kept != step.kept {
			t.Fatalf("%+v: the replica is kept: %t", step, kept)
		}
	}
}
