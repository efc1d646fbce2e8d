package host

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestBufferedTableWritesReachTheFileBeforeASyncOrClose(t *testing.T) {
	for name, finish := range map[string]func(vfs.File) error{
		"Sync":     vfs.File.Sync,
		"SyncData": vfs.File.SyncData,
		"SyncTo": func(f vfs.File) error {
			_, err := f.SyncTo(5)
			return err
		},
		"Close": vfs.File.Close,
	} {
		t.Run(name, func(t *testing.T) {
			fs := tableFS{vfs.NewMem()}
			f, err := fs.Create("000001.sst", vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			wantSize := func(want int64) {
				t.Helper()
				if info, err := fs.Stat("000001.sst"); err != nil || info.Size() != want {
					t.Fatalf("got %v and error %v, want a file of %d bytes", info, err, want)
				}
			}
			if _, err := f.Write([]byte("block")); err != nil {
				t.Fatal(err)
			}
			wantSize(0)
			if err := finish(f); err != nil {
				t.Fatal(err)
			}
			wantSize(5)
		})
	}
}
