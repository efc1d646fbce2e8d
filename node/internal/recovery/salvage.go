package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
)

// A damaged store is renamed, and never written again. Its intact replicas cannot vote, but a group can restart from a copy of one.
const damagedPrefix = folder.MetaDir + ".damaged-"

// configCopy is the content of a replica of group 0.
type configCopy struct {
	of   replicaReport
	rows []byte
	view *cluster.View
}

func (c *configCopy) keepNewer(o configCopy) {
	if o.rows != nil && (c.rows == nil || o.of.ahead(&c.of)) {
		*c = o
	}
}

// storeContent is what could be read of a store.
type storeContent struct {
	replicas []replicaReport
	config   configCopy
	damage   string // the last corruption that was found
}

func (c *storeContent) markSetAside(name string) {
	for i := range c.replicas {
		c.replicas[i].SetAside = name
	}
}

// inspectDrive reads a drive's store, and notes its damage in d. An interrupted recovery also needs the stores that it has set aside.
func inspectDrive(f folder.Folder, d *driveReport, failure *folder.Failure, interrupted bool) (c storeContent, err error) {
	if folder.Has(f.Dir, folder.MetaDir) {
		if c, err = inspectStore(filepath.Join(f.Dir, folder.MetaDir)); err != nil {
			return c, err
		}
		if failure != nil && failure.Metadata {
			c.damage = "a write failed: " + failure.Cause
		}
	}
	if d.Damage = c.damage; d.Damage != "" {
		d.SetAside = damagedPrefix + time.Now().UTC().Format("20060102T150405")
		c.markSetAside(d.SetAside)
	}
	if !interrupted {
		return c, nil
	}
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		return c, err
	}
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), damagedPrefix) {
			continue
		}
		old, err := inspectStore(filepath.Join(f.Dir, e.Name()))
		if err != nil {
			return c, err
		}
		old.markSetAside(e.Name())
		c.replicas = append(c.replicas, old.replicas...)
		c.config.keepNewer(old.config)
	}
	return c, nil
}

// inspectStore reads every replica of a store. A store fails for good at the first corruption, so it is opened again after each.
func inspectStore(dir string) (c storeContent, _ error) {
	for {
		done := len(c.replicas)
		err := readStore(dir, c.inspectRest)
		if !oerr.IsCorrupt(err) {
			return c, err
		}
		c.damage = oerr.Message(err)
		if len(c.replicas) == done {
			return c, nil
		}
	}
}

func readStore(dir string, f func(*host.Offline) error) error {
	store, err := openStore(dir, true)
	if err != nil {
		return err
	}
	err = f(store)
	if failure := store.Close(); failure != nil {
		return failure // the cause of err
	}
	return err
}

// inspectRest adds the replicas that c lacks. It stops after the first that cannot be read.
func (c *storeContent) inspectRest(store *host.Offline) error {
	all, err := store.Replicas()
	if err != nil {
		return err
	}
	for _, stored := range all[min(len(c.replicas), len(all)):] {
		r := replicaReport{StoredReplica: stored}
		var config configCopy
		if err := store.Inspect(&r.StoredReplica, func(rows host.Reader) error { return r.read(rows, &config) }); err != nil {
			stored.Unusable = "it is damaged"
			c.replicas = append(c.replicas, replicaReport{StoredReplica: stored})
			return fmt.Errorf("group %d: %w", r.Group, err)
		}
		c.replicas = append(c.replicas, r)
		c.config.keepNewer(config)
	}
	return nil
}

// read completes the report from the replica's rows. For group 0 it fills in config.
func (r *replicaReport) read(rows host.Reader, config *configCopy) (err error) {
	if r.Group != 0 {
		if c, err := metadata.DecodeCommand(r.LastCommand); err == nil {
			r.Newest = c.Now
		}
		r.Spans, err = readSpans(rows)
		return err
	}
	if c, err := cluster.DecodeCommand(r.LastCommand); err == nil {
		r.Newest = c.Now
	}
	config.of = *r
	if config.view, err = cluster.LoadView(rows); err == nil {
		config.rows, err = replicas.EncodeRows(rows)
	}
	return err
}

// salvage is a group that restarts from a replica in a store that was set aside.
type salvage struct {
	host.Restart
	From string // the store's name in the data folder
}

// salvageLocked copies a replica into the new store of its drive.
func (n *Node) salvageLocked(s salvage) error {
	f, err := n.folderOf(host.ReplicaDrive(s.Replica))
	if err != nil {
		return err
	}
	if s.From == "" || !slices.ContainsFunc(n.mu.report.Replicas, func(r replicaReport) bool { return r.Group == s.Group && r.SetAside == s.From }) {
		return fmt.Errorf("node %s has no replica of group %d in %.40q", n.Name(), s.Group, s.From)
	}
	return n.restart([]host.Restart{s.Restart}, func(store *host.Offline, to host.Restart) error {
		err := store.Stage(to.Group, func(add func(key, value []byte) error) error {
			return eachRow(filepath.Join(f.Dir, s.From), to.Group, add)
		})
		if err != nil {
			return err
		}
		return store.Activate(to)
	})
}

// eachRow calls add for the rows that a store's replica has after its whole log.
func eachRow(dir string, g ident.Group, add func(key, value []byte) error) error {
	return readStore(dir, func(store *host.Offline) error {
		r := host.StoredReplica{Group: g}
		err := store.Inspect(&r, func(rows host.Reader) error {
			it, err := rows.Iter(nil, nil)
			if err != nil {
				return err
			}
			for err == nil && it.Next() {
				err = add(it.Key(), it.Value())
			}
			return errors.Join(err, it.Close())
		})
		if err == nil && r.Unusable != "" {
			err = fmt.Errorf("the replica in %s cannot be used: %s", dir, r.Unusable)
		}
		return err
	})
}
