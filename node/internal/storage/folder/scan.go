package folder

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// probeTimeout is how long a start waits for a folder's identity and lock.
const probeTimeout = 15 * time.Second

// ErrUnformatted is the fault of a folder that is missing or has no identity. Usually its drive is not mounted.
var ErrUnformatted = errors.New("an existing node never formats a folder automatically")

// ErrAllEmpty means that no folder has an identity, although Options.Existing is set.
var ErrAllEmpty = errors.New("is empty: mount its drive")

// ErrInterrupted is Scan's error for the folders of a first start that saved PlanFile and did not finish.
var ErrInterrupted = errors.New("the first start was interrupted")

// Entry is one data folder as it was found. Its Drive is 0 if the identity could not be read.
type Entry struct {
	Folder
	Lock  *cluster.FolderLock // nil if Err is set, and with Options.ReadOnly
	Err   error               // why the folder cannot be used
	Added bool                // it became a drive while the node ran, and the command line does not name it

	foreign       bool         // it holds another node's drive
	planned, used bool         // it has PlanFile; a node has run on it
	probing       *atomic.Bool // set if the probe timed out
}

// Probing reports whether a probe that timed out is still waiting for the drive. It may hold the lock.
func (e *Entry) Probing() bool { return e.probing != nil && e.probing.Load() }

// Replacement is an element of ReplacementsFile.
type Replacement struct {
	Drive       ident.Drive       `json:"drive"`
	Incarnation ident.Incarnation `json:"incarnation"`
	Path        string            `json:"path"`
}

// Options are the command line's choices for Scan.
type Options struct {
	Dirs              []string // absolute
	Existing          bool     // the node has been started before
	AllowSharedDevice bool
	// SkipForeign makes another node's drive an Entry with Err set, instead of an error. Name is the value of --name, if any.
	SkipForeign bool
	Name        string
	// ReadOnly takes no lock, so that the node may be running. It needs Existing.
	ReadOnly bool
}

// Set is a node's data folders at start. Either all are empty and locked (Fresh), or at least one has an identity.
type Set struct {
	Entries []Entry // by drive number; entries without one come last
	Fresh   bool
	// Recovery is what the folders say about the last disaster recovery.
	Recovery Recovery
	created  []string
}

// Probe reads the identity of dir and locks it.
func Probe(dir string) Entry { return probe(dir, false) }

func probe(dir string, readOnly bool) Entry {
	e := Entry{Dir: dir}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		e.Err = fmt.Errorf("data folder %s does not exist, and %w", dir, ErrUnformatted)
		return e
	}
	e.planned, e.used = Has(dir, PlanFile), Has(dir, MetaDir)
	state, id, err := Check(dir)
	switch {
	case err != nil:
		e.Err = err
	case state == cluster.FolderEmpty:
		e.Err = fmt.Errorf("data folder %s has no %s, and %w", dir, cluster.IdentityFile, ErrUnformatted)
	case readOnly:
		e.Identity = id
		if err := unix.Access(dir, unix.W_OK); err != nil {
			e.Err = fmt.Errorf("data folder %s: %w: it must be writable", dir, err)
		}
	default:
		e.Identity = id
		e.Lock, e.Err = cluster.LockFolder(dir)
	}
	return e
}

// Release drops the entry's lock, if it has one.
func (e *Entry) Release() {
	if e.Lock != nil {
		_ = e.Lock.Close() // the kernel drops the lock with the descriptor, whatever Close returns
		e.Lock = nil
	}
}

// probeAll probes the folders in parallel, so that a drive that hangs delays the start only by probeTimeout.
// With needOne, that time counts from the first usable folder, because a node cannot start without any.
func probeAll(dirs []string, needOne, readOnly bool) []Entry {
	type result struct {
		at int
		Entry
	}
	results, over := make(chan result), make(chan struct{})
	defer close(over)
	entries := make([]Entry, len(dirs))
	for i, dir := range dirs {
		probing := new(atomic.Bool)
		probing.Store(true)
		entries[i] = Entry{Dir: dir, probing: probing, Err: oerr.Errorf("folder.probe", oerr.DeadlineExceeded,
			"data folder %s did not respond within %s: %w", dir, probeTimeout, os.ErrDeadlineExceeded)}
		go func() {
			defer probing.Store(false)
			e := probe(dir, readOnly)
			select {
			case results <- result{i, e}:
			case <-over:
				e.Release()
			}
		}()
	}
	var expired <-chan time.Time
	for range dirs {
		if expired == nil && !needOne {
			expired = time.After(probeTimeout)
		}
		select {
		case r := <-results:
			entries[r.at], needOne = r.Entry, needOne && r.Err != nil
		case <-expired:
			return entries
		}
	}
	return entries
}

// Scan finds out whose folders these are and locks them. It returns an error for mistakes on the command line. A faulty
// drive is an Entry with Err set, as long as another folder has a readable identity.
func Scan(o Options) (*Set, error) {
	s := &Set{Entries: probeAll(o.Dirs, true, o.ReadOnly)}
	if slices.ContainsFunc(s.Entries, func(e Entry) bool { return e.planned }) && !slices.ContainsFunc(s.Entries, func(e Entry) bool { return e.used }) {
		s.Close()
		return nil, ErrInterrupted
	}
	s.Fresh = len(s.Members()) == 0
	check := s.checkMembers
	if s.Fresh {
		check = s.lockEmpty
	}
	if err := check(o); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Members returns the folders whose identity is known, usable ones first.
func (s *Set) Members() []Folder {
	return append(s.Usable(), s.filter(func(e Entry) bool { return e.Drive != 0 && e.Err != nil })...)
}

// Usable returns the folders that have an identity and are locked.
func (s *Set) Usable() []Folder {
	return s.filter(func(e Entry) bool { return e.Drive != 0 && e.Err == nil })
}

func (s *Set) filter(keep func(Entry) bool) []Folder {
	var folders []Folder
	for _, e := range s.Entries {
		if keep(e) {
			folders = append(folders, e.Folder)
		}
	}
	return folders
}

// Sort orders the entries by drive number. Call it after giving fresh folders their identities.
func (s *Set) Sort() {
	slices.SortStableFunc(s.Entries, func(a, b Entry) int { return cmp.Compare(a.Drive-1, b.Drive-1) }) // 0 wraps around
}

// lockEmpty prepares the folders for a first start.
func (s *Set) lockEmpty(o Options) error {
	for _, e := range s.Entries {
		if !errors.Is(e.Err, ErrUnformatted) {
			return e.Err // it may belong to a node, so this is not known to be a first start
		}
	}
	if o.Existing {
		return fmt.Errorf("data folder %s %w", o.Dirs[0], ErrAllEmpty)
	}
	for _, dir := range o.Dirs {
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			if err := os.Mkdir(dir, 0o700); err != nil {
				return fmt.Errorf("data folder %s does not exist and cannot be created: %w", dir, err)
			}
			s.created = append(s.created, dir)
		}
		if err := CheckMounted(dir); err != nil {
			return err
		}
	}
	if err := cluster.CheckDevices(o.Dirs, o.AllowSharedDevice); err != nil {
		return err
	}
	for i := range s.Entries {
		e := &s.Entries[i]
		if e.Lock, e.Err = cluster.LockFolder(e.Dir); e.Err != nil {
			return e.Err
		}
		if state, _, err := Check(e.Dir); err != nil || state != cluster.FolderEmpty {
			return errors.Join(fmt.Errorf("data folder %s changed while this node was starting: start it again", e.Dir), err)
		}
	}
	return nil
}

func (s *Set) checkMembers(o Options) error {
	if o.SkipForeign {
		s.rejectForeign(o.Name)
	}
	s.addReplacements(o.ReadOnly)
	s.markReplaced()
	s.readRecovery()
	found := map[string]cluster.Identity{}
	var dirs []string
	for _, e := range s.Entries {
		if e.Drive != 0 && !oerr.Is(e.Err, oerr.WrongIncarnation) {
			found[e.Dir], dirs = e.Identity, append(dirs, e.Dir)
		}
	}
	if err := cluster.CheckDevices(dirs, o.AllowSharedDevice); err != nil {
		return err
	}
	for _, e := range s.Entries {
		switch {
		case oerr.Is(e.Err, oerr.Busy), oerr.Is(e.Err, oerr.NotImplemented), oerr.Exhausted(e.Err):
			return e.Err
		case o.Existing || e.Added || e.foreign:
		case errors.Is(e.Err, ErrUnformatted) && Has(e.Dir, AddedFile): // the node finishes the interrupted addition
		case errors.Is(e.Err, ErrUnformatted):
			return fmt.Errorf("%w: %s belongs to a node, so mount the missing drive, or pass --existing to start without it; "+
				"if it is a new drive, then run objstore admin drive add", e.Err, dirs[0])
		case oerr.Is(e.Err, oerr.InvalidArgument): // it holds other files
			return e.Err
		}
	}
	s.Sort()
	return cluster.CheckIdentities(found)
}

// addReplacements adds the folders that became a drive while the node ran, unless the command line has them by now.
func (s *Set) addReplacements(readOnly bool) {
	var dirs []string
	for _, f := range s.Members() {
		var list []Replacement
		if ReadState(f.Dir, ReplacementsFile, &list) != nil {
			continue // the other folders have it too
		}
		for _, r := range list {
			named := slices.ContainsFunc(s.Entries, func(e Entry) bool {
				return e.Dir == r.Path || (r.Drive != 0 && e.Drive == r.Drive && e.Incarnation >= r.Incarnation)
			})
			if !named && !slices.Contains(dirs, r.Path) {
				dirs = append(dirs, r.Path)
			}
		}
	}
	own := s.Members()[0]
	for _, e := range probeAll(dirs, false, readOnly) {
		if e.Drive != 0 && (e.ClusterID != own.ClusterID || e.Node != own.Node) {
			e.Release() // the path has been reused
			continue
		}
		e.Added = true
		s.Entries = append(s.Entries, e)
	}
}

// markReplaced rejects each folder whose drive has a later incarnation in another folder.
func (s *Set) markReplaced() {
	for i := range s.Entries {
		e := &s.Entries[i]
		for _, next := range s.Entries {
			if e.Drive != 0 && next.ClusterID == e.ClusterID && next.Node == e.Node && next.Drive == e.Drive && next.Incarnation > e.Incarnation {
				e.Release()
				e.Err = oerr.Errorf("folder.scan", oerr.WrongIncarnation, "data folder %s is an old copy of drive %d, which %s has replaced", e.Dir, e.Drive, next.Dir)
			}
		}
	}
}

// Close drops the locks. It removes the folders that Scan created if they are still empty, so that a later start cannot
// mistake them for drives.
func (s *Set) Close() {
	for _, dir := range slices.Backward(s.created) {
		entries, err := os.ReadDir(dir)
		if err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != cluster.LockFile }) {
			continue
		}
		_ = os.Remove(filepath.Join(dir, cluster.LockFile))
		_ = os.Remove(dir) // an empty folder that stays does no harm
	}
	for i := range s.Entries {
		s.Entries[i].Release()
	}
}
