package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard/store"
)

// capacity returns the size of the file system under dir in bytes, 0 when it cannot be told.
func capacity(dir string) uint64 {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0
	}
	return st.Blocks * uint64(st.Bsize)
}

func driveConfig(cfg *Config, d drive) store.DriveConfig {
	s := cfg.Settings
	return store.DriveConfig{ID: d.Drive, Incarnation: d.Incarnation, UUID: d.DriveUUID, Path: d.dir,
		Reserve: s.DriveReserveBytes, Ballast: s.DriveBallastBytes, SegmentSize: s.DriveSegmentBytes, DirectIO: s.DirectIO}
}

func formatStore(cfg *Config, id ident.ID, d drive) error {
	if err := store.Format(nil, id, driveConfig(cfg, d)); err != nil {
		return fmt.Errorf("data folder %s: %w", d.dir, err)
	}
	return nil
}

// startDrives opens the shard store. A drive that cannot be opened is fenced by it; the others serve.
func (n *node) startDrives(ctx context.Context) error {
	cfg := store.Config{Cluster: n.folders.creds.Cluster,
		OnFence: func(id ident.Drive, cause error) { n.driveFenced(ctx, id, cause) }}
	fenced := n.folders.fenced()
	n.mapFences.permanent, n.mapFences.mu.applied = fenced, map[ident.Drive]bool{}
	for _, d := range n.folders.drives {
		if _, err := os.Stat(filepath.Join(d.dir, refillFile)); !errors.Is(err, fs.ErrNotExist) {
			n.refilling.Store(d.Drive, true)
		}
		dc := driveConfig(&n.cfg, d)
		_, dc.Fenced = fenced[d.Drive]
		cfg.Drives = append(cfg.Drives, dc)
	}
	s := n.cfg.Settings
	cfg.Limits = store.Limits{ReadWorkers: s.DriveWorkers, WriteWorkers: (s.DriveWorkers + 1) / 2, FenceAfter: s.DriveStuckTimeout,
		IndexCacheBytes: indexCacheBytes(s, len(n.folders.drives))}
	st, err := store.Open(cfg)
	if err != nil {
		return err
	}
	n.store = st
	n.closing(st.Close)
	return nil
}

// driveFenced tells group 0 that a drive takes no more writes: placement and metadata replicas avoid it from now on. A
// drive may be fenced as early as it is opened, when this node has no group 0 to tell yet.
func (n *node) driveFenced(ctx context.Context, id ident.Drive, cause error) {
	n.cfg.Log.Error("drive is fenced: it accepts no writes until you lift the fence or replace it (objstore admin drive --help)", "drive", id, "cause", cause)
	n.metrics.Event("drive_fenced")
	if errors.Is(cause, errMapFence) {
		return
	}
	n.background(ctx, func(ctx context.Context) {
		for !n.registered.Load() {
			if !pause(ctx, 200*time.Millisecond) {
				return
			}
		}
		if r := n.replicas.rooms[id]; r != nil && errors.Is(cause, store.ErrVanished) {
			r.gone.Store(true)
		}
		if err := n.tellFenced(ctx, id, n.folders.drive(id).Incarnation); err != nil && ctx.Err() == nil {
			n.cfg.Log.Warn("could not report the fenced drive to group 0", "drive", id, "error", err)
		}
	})
}

// tellFenced fences one incarnation of a drive in group 0. It does nothing if that incarnation was replaced.
func (n *node) tellFenced(ctx context.Context, id ident.Drive, incarnation ident.Incarnation) error {
	d := n.group0.View().Drives[id]
	if d == nil || d.State != cluster.DriveActive || d.Incarnation != incarnation {
		return nil
	}
	return n.tell(ctx, &cluster.Command{Op: cluster.OpDriveState, RequestID: ident.New(),
		Drive: &cluster.Drive{ID: id, Incarnation: d.Incarnation, State: cluster.DriveFenced}})
}

// fencedFile says in each folder of a node which of its drives failed a metadata write or sync: they are fenced from the
// next start on.
const fencedFile = "fenced.json"

const fenceWrite = 2 * time.Second // for writing it down

// metadataFailed ends the process by design: what was not synced may be lost, and only a start knows what is there. The
// drive is never trusted again; it is remembered wherever this node can still write.
func (n *node) metadataFailed(d drive, cause error) {
	if errors.Is(cause, unix.ENOSPC) { // full, not broken: nothing that was acknowledged is in doubt
		n.fatal(fmt.Errorf("drive %d at %s is full and its metadata cannot be written: free some space, then restart the node: %w", d.Drive, d.dir, cause))
		return
	}
	if oerr.Exhausted(cause) { // nor was it the drive
		n.fatal(fmt.Errorf("the process ran out of files or memory while writing the metadata of drive %d at %s: raise its limits, then restart the node: %w", d.Drive, d.dir, cause))
		return
	}
	fenced := n.folders.fenced()
	fenced[d.Drive] = incarnationMark(d.Incarnation) + cause.Error()
	written := make(chan struct{})
	go func() { // a drive that hangs must not keep the process
		defer close(written)
		for _, o := range n.folders.drives {
			if err := writeState(o.dir, fencedFile, fenced); err != nil {
				n.cfg.Log.Error("could not save the fence in this folder", "folder", o.dir, "error", err)
			}
		}
	}()
	limit := time.NewTimer(fenceWrite)
	defer limit.Stop()
	select {
	case <-written:
	case <-limit.C:
	}
	n.fatal(fmt.Errorf("drive %d at %s had a metadata failure and is fenced from now on. Restart the node; if that fails, restart it without this folder. "+
		"Then replace the drive (objstore admin drive replace --help), or the node if it cannot start. Cause: %w", d.Drive, d.dir, cause))
}

// fenced reads what metadataFailed wrote, from any folder.
func (f *folders) fenced() map[ident.Drive]string {
	out := map[ident.Drive]string{}
	for _, d := range f.drives {
		one := map[ident.Drive]string{}
		if readState(d.dir, fencedFile, &one) == nil { // unreadable: the drive itself failed; another folder has it too
			maps.Copy(out, one)
		}
	}
	for _, d := range f.drives {
		if !concerns(out[d.Drive], d.Incarnation) {
			delete(out, d.Drive) // an incarnation that was replaced
		}
	}
	return out
}

// concerns says whether the cause of a fence is of this incarnation.
func concerns(cause string, i ident.Incarnation) bool {
	return strings.HasPrefix(cause, incarnationMark(i)) && (i != 1 || !strings.HasPrefix(cause, markPrefix))
}

const markPrefix = "incarnation "

// incarnationMark begins the cause of a fence, except that of a first incarnation: its successors are not concerned.
func incarnationMark(i ident.Incarnation) string {
	if i == 1 {
		return ""
	}
	return fmt.Sprintf("%s%d: ", markPrefix, i)
}

// ownDrives describes this node's drives for the admin API.
func (n *node) ownDrives() []admin.DriveInfo {
	var out []admin.DriveInfo
	for _, s := range n.store.Status() {
		_, refilling := n.refilling.Load(s.Drive)
		state := s.State
		if state == "ok" {
			state = cluster.DriveActive.String()
		}
		out = append(out, admin.DriveInfo{ID: uint32(s.Drive), Node: uint32(n.self), Incarnation: uint32(s.Incarnation), Path: s.Path, State: state,
			CapacityBytes: uint64(max(s.Capacity, 0)), FreeBytes: uint64(max(s.Free, 0)), Shards: uint64(max(s.Shards, 0)),
			ShardBytes: uint64(max(s.Used, 0)), DirectIO: s.DirectIO, Cause: s.Cause, Refilling: refilling})
	}
	return out
}
