package replicas

import (
	"testing"

	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestAFullDriveTakesOnlyMetadataThatMakesRoom(t *testing.T) {
	commands := map[string][]byte{
		"body":   (&metadata.Command{Op: metadata.OpPut, Body: []byte("inline")}).Append(nil),
		"rows":   (&metadata.Command{Op: metadata.OpPut, Version: &metadata.Version{Size: 1 << 20}}).Append(nil),
		"part":   (&metadata.Command{Op: metadata.OpPutPart}).Append(nil),
		"delete": (&metadata.Command{Op: metadata.OpDelete}).Append(nil),
		"abort":  (&metadata.Command{Op: metadata.OpAbortUpload}).Append(nil),
		"done":   (&metadata.Command{Op: metadata.OpGarbageDone}).Append(nil),
	}
	for _, tc := range []struct {
		free    int64
		refused map[string]bool
		ballast bool
	}{
		{100, nil, false},
		{99, map[string]bool{"body": true}, false},
		{50, map[string]bool{"body": true}, false},
		{49, map[string]bool{"body": true, "rows": true, "part": true}, false},
		{24, map[string]bool{"body": true, "rows": true, "part": true}, true},
	} {
		r, leader := &metadataRoom{}, &metadataRoom{}
		leader.look(100, 100)
		if ballast := r.look(tc.free, 100); ballast != tc.ballast {
			t.Errorf("%d free: ballast needed: %t", tc.free, ballast)
		}
		for name, cmd := range commands {
			if err := r.admit(1, cmd, 0); oerr.Is(err, oerr.DriveFull) != tc.refused[name] {
				t.Errorf("%d free of a reserve of 100: %s: %v", tc.free, name, err)
			}
			if err := leader.admit(1, cmd, r.full()); oerr.Is(err, oerr.DriveFull) != tc.refused[name] {
				t.Errorf("%d free of a reserve of 100 on another member's drive: %s: %v", tc.free, name, err)
			}
			if err := r.admit(0, cmd, 2); err != nil {
				t.Errorf("group 0 was refused: %v", err)
			}
		}
	}
}

func TestAFullDriveNeedsItsBallastWhileItsStoreIsClosed(t *testing.T) {
	h, _ := newHosts(t, 1, handlers{})
	if !h.SetFree(1, 0, 100) || h.SetFree(1, 100, 100) {
		t.Error("the answer does not follow the free space")
	}
}
