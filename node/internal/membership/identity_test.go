package membership

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
)

func TestAJoinDoesNotFinishAnInterruptedFounding(t *testing.T) {
	dir := t.TempDir()
	founder := Options{Node: cluster.Node{Name: "n1", StartID: ident.New()}, Folders: folder.Options{Dirs: []string{dir}, AllowSharedDevice: true},
		Settings: &config.Settings{DriveBallastBytes: 4096, DriveSegmentBytes: 4 << 20}, Log: slog.New(slog.DiscardHandler)}
	obstacle := filepath.Join(dir, cluster.IdentityFile+".tmp")
	if err := os.MkdirAll(filepath.Join(obstacle, "obstacle"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Establish(t.Context(), founder); err == nil || !folder.Has(dir, folder.PlanFile) {
		t.Fatalf("the founding was not interrupted: %v", err)
	}
	if err := os.RemoveAll(obstacle); err != nil {
		t.Fatal(err)
	}

	joiner := founder
	joiner.Join = "127.0.0.1:1" // never dialled
	if _, _, err := Establish(t.Context(), joiner); err == nil || !strings.Contains(err.Error(), "without --join") {
		t.Fatalf("got %v, expected a refusal", err)
	}
	id, set, err := Establish(t.Context(), founder)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	if !id.Founding() || id.Root == nil {
		t.Error("the founding did not continue after the refusal")
	}
}
