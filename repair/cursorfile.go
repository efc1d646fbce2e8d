package repair

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/metadata"
	"objstore/shard/store"
)

const (
	cursorFileName     = "cursors.json"
	cursorCopies       = 2                // data folders that get the file
	cursorWriteEvery   = 30 * time.Second // at most; a crash repeats this much of a pass
	maxCursorFileBytes = 16 << 20
)

// cursorFile is the content of cursors.json.
type cursorFile struct {
	Sequence uint64            `json:"sequence"` // the copy with the highest is the newest
	Cursors  map[string]Cursor `json:"cursors"`
}

// FileCursors is a CursorStore that keeps a JSON file in a node's data folders. Load and Save use memory, and Run
// writes the file.
type FileCursors struct {
	folders func() []string
	changed chan struct{}
	mu      struct {
		sync.Mutex
		file cursorFile
	}
}

// NewFileCursors reads the newest valid copy of the file. folders lists the data folders that can be written now.
func NewFileCursors(folders func() []string) *FileCursors {
	f := &FileCursors{folders: folders, changed: make(chan struct{}, 1)}
	f.mu.file.Cursors = map[string]Cursor{}
	for _, dir := range folders() {
		if file, err := readCursorFile(dir); err == nil && file.Sequence > f.mu.file.Sequence {
			f.mu.file = file
		}
	}
	return f
}

// WritableFolders returns the folders of the drives that are neither failed, fenced nor stuck.
func WritableFolders(drives []store.Status) []string {
	var dirs []string
	for _, d := range drives {
		if (d.State == "ok" || d.State == "full") && d.Stuck == 0 {
			dirs = append(dirs, d.Path)
		}
	}
	return dirs
}

func readCursorFile(dir string) (cursorFile, error) {
	r, err := os.Open(filepath.Join(dir, cursorFileName))
	if err != nil {
		return cursorFile{}, err
	}
	defer func() { _ = r.Close() }()
	return decodeCursorFile(r)
}

func decodeCursorFile(r io.Reader) (cursorFile, error) {
	var file cursorFile
	err := json.NewDecoder(io.LimitReader(r, maxCursorFileBytes)).Decode(&file)
	if file.Cursors == nil {
		file.Cursors = map[string]Cursor{}
	}
	// A position that no query accepts would stop its scan permanently.
	maps.DeleteFunc(file.Cursors, func(_ string, c Cursor) bool { return len(c.After) > metadata.MaxQueryText })
	return file, err
}

// Load implements CursorStore.
func (f *FileCursors) Load(name string) Cursor {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.file.Cursors[name]
}

// Save implements CursorStore.
func (f *FileCursors) Save(name string, c Cursor) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.file.Cursors[name] = c
	retry.Signal(f.changed)
}

// Run writes changed cursors until ctx ends, and once more then.
func (f *FileCursors) Run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-f.changed:
			f.write()
			retry.Pause(ctx, cursorWriteEvery)
		case <-ctx.Done():
		}
	}
	if len(f.changed) > 0 {
		f.write()
	}
}

// write replaces the file in the first folders that accept it. Errors are dropped: a failing drive is reported by its
// store, and an old cursor only repeats work.
func (f *FileCursors) write() {
	f.mu.Lock()
	f.mu.file.Sequence++
	data, err := json.Marshal(f.mu.file)
	f.mu.Unlock()
	if err != nil {
		return
	}
	copies := 0
	for _, dir := range f.folders() {
		if copies == cursorCopies {
			return
		}
		// Without its identity the folder is an emptied or unmounted drive, and a file there would block its replacement.
		if _, err := os.Stat(filepath.Join(dir, cluster.IdentityFile)); err == nil && replaceFile(filepath.Join(dir, cursorFileName), data) == nil {
			copies++
		}
	}
}

// replaceFile leaves the old or the new content after a crash.
func replaceFile(path string, data []byte) error {
	tmp, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err = errors.Join(err, tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}
