package recovery

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/node/internal/storage/folder"
)

func TestAStoreThatFailedAWriteNeedsARemountAndIsNoPartOfAMajority(t *testing.T) {
	s, o := newSite(t), Options{Lost: []string{"n1"}}
	e := folder.Probe(filepath.Join(s.dir, "n2"))
	check(t, e.Err)
	e.Release()
	failOn := func(mount folder.MountID) {
		check(t, folder.WriteState(e.Dir, folder.FailuresFile,
			folder.Failures{e.Drive: {Incarnation: e.Incarnation, Number: 1, Mount: mount, Metadata: true}}))
	}
	failOn(folder.MountOf(e.Dir).ID)
	if _, err := Open([]string{e.Dir}, "", BackupOptions{}); !strings.Contains(fmt.Sprint(err), "not remounted") {
		t.Fatalf("on the mount that failed: %v", err)
	}
	failOn("an-earlier-boot")
	s.interrupt("n2 n3 n4", o, stepConfig)
	p, err := s.recover("n2 n3 n4", o)
	check(t, err)
	s.checkRecovered("n2 n3 n4")
	if g := p.record.Groups[1]; g.Source != cluster.SourceSurvivor || e.Returned() == 0 {
		t.Errorf("recorded %+v; the drive has returned from failure %d", g, e.Returned())
	}
}

func TestAnEmptyFolderIsRefusedWithoutAdviceAboutTheServersFlags(t *testing.T) {
	dir := t.TempDir()
	_, err := Open([]string{dir}, "", BackupOptions{})
	if want := "data folder " + dir + " is empty: mount its drive"; fmt.Sprint(err) != want {
		t.Errorf("%v, expected %q", err, want)
	}
}
