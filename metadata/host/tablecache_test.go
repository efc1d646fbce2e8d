package host

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/test/testwait"
)

// tableDrive counts the tables that are opened for reading. While hung is locked, opening, reading
// and closing them hangs.
type tableDrive struct {
	vfs.FS
	opens, open atomic.Int64
	hung        sync.RWMutex
}

type driveTable struct {
	vfs.File
	drive *tableDrive
}

func (d *tableDrive) pass() {
	d.hung.RLock()
	defer d.hung.RUnlock()
}

func (d *tableDrive) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	d.opens.Add(1)
	d.open.Add(1)
	d.pass()
	return driveTable{f, d}, nil
}

func (f driveTable) ReadAt(p []byte, off int64) (int, error) {
	f.drive.pass()
	return f.File.ReadAt(p, off)
}

func (f driveTable) Close() error {
	f.drive.pass()
	f.drive.open.Add(-1)
	return f.File.Close()
}

// tableNode has the caches of a node whose drives may each keep 64 tables open.
type tableNode struct {
	t   *testing.T
	cfg Config
}

func newTableNode(t *testing.T, drives int) *tableNode {
	cfg := Config{Dir: "/drive", Limits: Limits{OpenTables: 64}}
	cfg.Cache, cfg.FileCache = NewCache(cfg.Limits, drives), NewFileCache(cfg.Limits, drives)
	t.Cleanup(cfg.Cache.Unref)
	t.Cleanup(cfg.FileCache.Unref)
	return &tableNode{t, cfg}
}

func (n *tableNode) open(d *tableDrive) *stores {
	cfg := n.cfg
	cfg.FS = d
	cfg.setDefaults()
	s, err := openStores(&cfg, storeHooks{})
	mustSucceed(n.t, err)
	return s
}

// newDrive returns open stores with that many tables in the last level, of one row each.
func (n *tableNode) newDrive(tables int) (*tableDrive, *stores) {
	d := &tableDrive{FS: vfs.NewMem()}
	s := n.open(d)
	var paths []string
	for i := range tables {
		paths = append(paths, d.PathJoin(s.stageDir, string(stateTestKey(i))))
		f, err := d.Create(paths[i], vfs.WriteCategoryUnspecified)
		mustSucceed(n.t, err)
		w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), s.state.tableOptions)
		mustSucceed(n.t, errors.Join(w.Set(stateTestKey(i), nil), w.Close()))
	}
	mustSucceed(n.t, s.state.db.Ingest(n.t.Context(), paths))
	return d, s
}

// readTables looks up the row of each table.
func readTables(db *pebble.DB, tables int) error {
	for i := range tables {
		_, closer, err := db.Get(stateTestKey(i))
		if err != nil {
			return err
		}
		_ = closer.Close()
	}
	return nil
}

func TestOneDriveUsesTheOpenTablesOfAll(t *testing.T) {
	const tables = 150
	n := newTableNode(t, 4)
	d, s := n.newDrive(tables)
	for range 2 { // the second time after a reopening, with the same caches
		mustSucceed(t, readTables(s.state.db, tables))
		before := d.opens.Load()
		mustSucceed(t, readTables(s.state.db, tables))
		if again := d.opens.Load() - before; again != 0 {
			t.Errorf("%d of %d tables were opened again", again, tables)
		}
		mustSucceed(t, s.close())
		if open := d.open.Load(); open != 0 {
			t.Errorf("%d tables of closed stores are open", open)
		}
		s = n.open(d)
	}
	mustSucceed(t, s.close())
}

func TestSharingKeepsNoMoreTablesOpen(t *testing.T) {
	const tables = 150
	n := newTableNode(t, 2)
	first, s1 := n.newDrive(tables)
	second, s2 := n.newDrive(tables)
	mustSucceed(t, errors.Join(readTables(s1.state.db, tables), readTables(s2.state.db, tables)))
	testwait.Until(t, "the shares of two drives", func() bool { return first.open.Load()+second.open.Load() <= 2*64 })
	mustSucceed(t, errors.Join(s1.close(), s2.close()))
}

func TestAHungDriveDoesNotBlockTheSharedTables(t *testing.T) {
	const tables = 700 // each shard evicts more of them than Pebble queues for closing
	n := newTableNode(t, 1)
	hung, s1 := n.newDrive(100)
	_, s2 := n.newDrive(tables)
	mustSucceed(t, readTables(s1.state.db, 100))
	hung.hung.Lock()
	results := make(chan error, 2)
	go func() { results <- readTables(s1.state.db, 100) }()
	go func() {
		results <- errors.Join(readTables(s2.state.db, tables), readTables(s2.state.db, tables), s2.close())
	}()
	finished := testwait.Within(patience, func() bool { return len(results) > 0 })
	hung.hung.Unlock()
	mustSucceed(t, errors.Join(<-results, <-results, s1.close()))
	if !finished {
		t.Error("the other drive has waited for the hung one")
	}
}

func TestADriveOpensNoTableWhileManyWaitToBeClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		fs := newClosingFS(vfs.NewMem())
		for range maxClosingTables + 1 {
			mustSucceed(t, (&closingFile{File: slowClose{resume: resume}, fs: fs}).Close())
		}
		var returned atomic.Bool
		go func() {
			_, _ = fs.Open("000001.sst")
			returned.Store(true)
		}()
		synctest.Wait()
		early := returned.Load()
		close(resume)
		synctest.Wait()
		if early || !returned.Load() {
			t.Errorf("Open had returned before the closes: %t; after them: %t", early, returned.Load())
		}
	})
}

type slowClose struct {
	vfs.File
	resume chan struct{}
}

func (f slowClose) Close() error {
	<-f.resume
	return nil
}
