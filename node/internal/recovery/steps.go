package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
)

// step is what the coordinator asks of a node. The first three change nothing.
type step string

const (
	stepReport  step = "report"
	stepRows    step = "rows"    // return the rows of group 0
	stepCheck   step = "check"   // confirm that the report is still valid
	stepBegin   step = "begin"   // keep the node from starting
	stepConfig  step = "config"  // install the new group 0
	stepGroups  step = "groups"  // restart groups from their surviving replicas
	stepCleanUp step = "cleanup" // destroy the replicas that have no place in their group
	stepFinish  step = "finish"  // let the node start
	stepExit    step = "exit"
)

// request is a step and its arguments.
type request struct {
	Step    step
	Session ident.ID
	Level   uint32 // report: the newest format level of the coordinator's binary; 0 up to release 0.6

	Restarts []host.Restart      `json:",omitempty"` // config and groups
	Salvage  []salvage           `json:",omitempty"` // groups
	Rows     []byte              `json:",omitempty"` // config: the rows to start from
	Changes  []cluster.RowChange `json:",omitempty"` // config
	Destroy  []replicaRef        `json:",omitempty"` // cleanup
	Recovery folder.Recovery     // finish
	Seeds    folder.Seeds        `json:",omitempty"` // finish
}

type replicaRef struct {
	Group ident.Group
	Drive ident.Drive
}

type reply struct {
	Report *report `json:",omitempty"`
	Rows   []byte  `json:",omitempty"`
}

// participant is a surviving node: this one, or one that waits.
type participant interface {
	do(ctx context.Context, req *request) (reply, error)
}

func (n *Node) do(_ context.Context, req *request) (reply, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if req.Step == stepReport {
		r, err := n.inspectLocked()
		return reply{Report: r}, err
	}
	if n.mu.report == nil || req.Session != n.mu.report.Session {
		return reply{}, oerr.Errorf("recovery.step", oerr.PreconditionFailed, "objstore recover was restarted there after the plan was made")
	}
	switch req.Step {
	case stepRows:
		return reply{Rows: n.mu.config}, nil
	case stepCheck, stepExit:
		return reply{}, nil
	default:
		n.mu.dirty = true
		return n.writeLocked(req)
	}
}

// writeLocked runs a step that changes the folders.
func (n *Node) writeLocked(req *request) (reply, error) {
	switch req.Step {
	case stepBegin:
		return reply{}, n.beginLocked()
	case stepConfig:
		return reply{}, n.restart(req.Restarts, func(s *host.Offline, to host.Restart) error {
			return s.Replace(to, func(rw host.ReadWriter) error { return writeConfig(rw, req.Rows, req.Changes) })
		})
	case stepGroups:
		for _, s := range req.Salvage {
			if err := n.salvageLocked(s); err != nil {
				return reply{}, err
			}
		}
		return reply{}, n.restart(req.Restarts, (*host.Offline).Continue)
	case stepCleanUp:
		return reply{}, n.withStores(func(store storeOf) error {
			for _, r := range req.Destroy {
				s, err := store(r.Drive)
				if err != nil {
					return err
				}
				if err := s.Destroy(r.Group); err != nil {
					return err
				}
			}
			return nil
		})
	case stepFinish:
		return reply{}, n.finishLocked(req)
	default:
		return reply{}, oerr.Errorf("recovery.step", oerr.NotImplemented, "unknown step %.20q: run the same objstore version on all nodes", req.Step)
	}
}

// beginLocked locks out the released binary, which knows nothing of recovery and would delete shards, and then this one.
// It sets damaged stores aside, so that their drives can take new replicas.
func (n *Node) beginLocked() error {
	n.set.Recovery.Pending = true
	for i, f := range n.folders {
		f.Format = format.Newest
		if err := cluster.WriteIdentity(f.Dir, f.Identity); err != nil {
			return err
		}
		if err := folder.WriteState(f.Dir, folder.RecoveryFile, n.set.Recovery); err != nil {
			return err
		}
		if n.reissued {
			if err := n.creds.Write(f.Dir); err != nil {
				return err
			}
		}
		if name := n.mu.report.Drives[i].SetAside; name != "" {
			if err := os.Rename(filepath.Join(f.Dir, folder.MetaDir), filepath.Join(f.Dir, name)); err != nil {
				return err
			}
		}
		if failure := n.failure(f); failure != nil {
			if err := f.Return(failure); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *Node) finishLocked(req *request) error {
	for _, f := range n.folders {
		if err := folder.WriteState(f.Dir, folder.SeedsFile, req.Seeds); err != nil {
			return err
		}
		if err := folder.WriteState(f.Dir, folder.RecoveryFile, req.Recovery); err != nil {
			return err
		}
	}
	return nil
}

func writeConfig(rw host.ReadWriter, encoded []byte, changes []cluster.RowChange) error {
	rows, err := replicas.ReadRows(encoded)
	if err != nil {
		return err
	}
	it, err := rows.Iter(nil, nil)
	if err != nil {
		return err
	}
	changed := map[string]bool{} // an old row may hold a secret in plaintext, which must not even reach the store's log
	for _, c := range changes {
		changed[string(c.Key)] = true
	}
	for err == nil && it.Next() {
		if !changed[string(it.Key())] {
			err = rw.Set(it.Key(), it.Value())
		}
	}
	err = errors.Join(err, it.Close())
	for _, c := range changes {
		switch {
		case err != nil:
			return err
		case c.Value == nil:
			err = rw.Delete(c.Key)
		default:
			err = rw.Set(c.Key, c.Value)
		}
	}
	return err
}

// storeOf returns the open store of one of the node's drives.
type storeOf func(ident.Drive) (*host.Offline, error)

// withStores lets f write to the stores, and closes those that it has used.
func (n *Node) withStores(f func(storeOf) error) (err error) {
	open := map[ident.Drive]*host.Offline{}
	defer func() {
		for _, s := range open {
			err = errors.Join(err, s.Close())
		}
	}()
	return f(func(d ident.Drive) (*host.Offline, error) {
		if open[d] != nil {
			return open[d], nil
		}
		at, err := n.folderOf(d)
		if err != nil {
			return nil, err
		}
		s, err := openStore(filepath.Join(at.Dir, folder.MetaDir), false)
		if err != nil {
			return nil, fmt.Errorf("data folder %s: %w", at.Dir, err)
		}
		open[d] = s
		return s, nil
	})
}

func (n *Node) folderOf(d ident.Drive) (folder.Folder, error) {
	i := slices.IndexFunc(n.folders, func(f folder.Folder) bool { return f.Drive == d })
	if i < 0 {
		return folder.Folder{}, fmt.Errorf("node %s does not have drive %d", n.Name(), d)
	}
	return n.folders[i], nil
}

// restart creates the new replicas with create. It first records each ID as used, so that no later plan can choose it again.
func (n *Node) restart(restarts []host.Restart, create func(*host.Offline, host.Restart) error) error {
	return n.withStores(func(store storeOf) error {
		for _, to := range restarts {
			f, err := n.folderOf(host.ReplicaDrive(to.Replica))
			if err != nil {
				return err
			}
			created := map[ident.Group]uint64{}
			if err := folder.ReadState(f.Dir, folder.ReplicasFile, &created); err != nil && folder.Has(f.Dir, folder.ReplicasFile) && !oerr.IsCorrupt(err) {
				return err
			}
			created[to.Group] = to.Replica
			if err := folder.WriteState(f.Dir, folder.ReplicasFile, created); err != nil {
				return err
			}
			s, err := store(f.Drive)
			if err != nil {
				return err
			}
			if err := create(s, to); err != nil {
				return fmt.Errorf("group %d in %s: %w", to.Group, f.Dir, err)
			}
		}
		return nil
	})
}
