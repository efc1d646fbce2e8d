// Package backupsvc takes online backups. The node that an operator asks fetches a snapshot of each group from its leader, and
// encrypts and signs the stream (backup.go). Leaders serve their snapshots in chunks (export.go). That proposes and stores nothing,
// so it works at every format level. The client then reports that it has saved the file (record.go). A Service is safe for concurrent use.
package backupsvc

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

const (
	op          = "backup"
	callTimeout = 10 * time.Second
	retryWindow = 20 * time.Second // to find a group's leader, or to fetch one chunk
	retryPause  = 200 * time.Millisecond
)

// Config is what a Service needs. Every field is required.
type Config struct {
	Source      cluster.Source
	Caller      wire.Caller // must reach this node too
	Credentials *pki.Credentials
	// Export is host.Export at the local replica that leads the group. Without one, the error is oerr.NotLeader.
	Export func(ctx context.Context, g ident.Group, idle time.Duration) (*host.Export, error)
	// MasterKeys returns backup.Header.MasterKeys.
	MasterKeys func(context.Context) ([]string, error)
}

// Service implements server.BackupManager and serves this node's snapshots to other nodes.
type Service struct {
	cfg     Config
	exports exports
}

// New returns a Service. Register its handlers with Serve.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// WriteBackup implements server.BackupManager.
func (s *Service) WriteBackup(ctx context.Context, req admin.BackupRequest, out io.Writer) error {
	to, err := backup.ParsePublicKey(req.PublicKey)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	v, err := s.cfg.Source.Sync(ctx)
	if err != nil {
		return oerr.Wrap(op, err)
	}
	if !v.Formed {
		return oerr.Errorf(op, oerr.Unavailable, "the cluster is still waiting for its first nodes")
	}
	keys, err := keysOf(v, s.cfg.Credentials.Keyring())
	if err != nil {
		return err
	}
	ca, err := caKey(v, keys.Seal)
	if err != nil {
		return err
	}
	header := backup.Header{Cluster: v.ClusterID, CACert: v.Secrets().CACert,
		Format: v.Format, Time: time.Now().UTC(), Groups: groupsOf(v)}
	if err := persist(ctx, func() (err error) {
		header.MasterKeys, err = s.cfg.MasterKeys(ctx)
		return err
	}); err != nil {
		return oerr.Wrap(op, err)
	}
	w, err := backup.NewWriter(out, header, keys, to, ca)
	if err != nil {
		return oerr.Wrap(op, err)
	}
	if err := s.writeGroups(ctx, w, v, req.RateBytes); err != nil {
		return errors.Join(err, w.Abort(publicMessage(err)))
	}
	return w.Close()
}

// publicMessage describes a failure for the unencrypted part of the stream. Errors about corrupt data may quote it.
func publicMessage(err error) string {
	if oerr.IsCorrupt(err) {
		return "a metadata replica returned corrupt data"
	}
	return oerr.StripOps(oerr.Message(err))
}

// groupsOf returns the groups in file order.
func groupsOf(v *cluster.View) []ident.Group {
	return append(slices.DeleteFunc(slices.Sorted(maps.Keys(v.Groups)), func(g ident.Group) bool { return g == 0 }), 0)
}

// keysOf returns the keys that open group 0 for as long as its generation stays that of v.
func keysOf(v *cluster.View, ring pki.Keyring) (backup.Keys, error) {
	g := ring.Find(v.Rotation.Generation)
	if g == nil {
		return backup.Keys{}, oerr.Errorf(op, oerr.Unavailable, "the cluster's keys are being replaced; run the backup again")
	}
	keys := backup.Keys{Seal: g.SealKey, Gossip: g.GossipKey}
	if old := ring.Find(v.Rotation.Previous); old != nil && v.Rotation.Phase == cluster.PhaseUse && v.Rotation.SessionsEnd == 0 {
		keys.PreviousSeal = old.SealKey
	}
	return keys, nil
}

func caKey(v *cluster.View, sealKey []byte) (*ecdsa.PrivateKey, error) {
	der, err := pki.Unseal(sealKey, v.ClusterID, v.Secrets().CAKey)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if key, ok := parsed.(*ecdsa.PrivateKey); ok {
		return key, nil
	}
	return nil, oerr.E(op, oerr.Corrupt, errors.Join(errors.New("the CA key is not an ECDSA key"), err))
}

func (s *Service) writeGroups(ctx context.Context, w *backup.Writer, began *cluster.View, rateBytes int64) error {
	for _, g := range groupsOf(began) {
		if err := s.writeGroup(ctx, w, g, rateBytes); err != nil {
			return fmt.Errorf("metadata group %d: %w", g, err)
		}
	}
	v, err := s.cfg.Source.Sync(ctx)
	if err == nil && (v.Format != began.Format || v.Rotation.Generation != began.Rotation.Generation || !slices.Equal(groupsOf(v), groupsOf(began))) {
		err = errors.New("the cluster's format level, keys or groups changed during the backup; run it again")
	}
	return err
}

func (s *Service) writeGroup(ctx context.Context, w *backup.Writer, g ident.Group, rateBytes int64) error {
	snapshot := backup.Snapshot{Group: g, Time: time.Now()} // before the read barrier
	var node ident.Node
	var opened openReply
	err := persist(ctx, func() (err error) {
		node, opened, err = s.open(ctx, g)
		return err
	})
	if err != nil {
		return err
	}
	at := readRequest{ID: opened.ID}
	defer func() { // if the call is lost, the export expires
		at.Close = true
		_, _ = s.call(context.WithoutCancel(ctx), node, wire.MethodExportRead, at)
	}()
	snapshot.Index, snapshot.Term = opened.Index, opened.Term
	if err := w.BeginGroup(snapshot); err != nil {
		return err
	}
	for ; ; at.Chunk++ {
		var chunk []byte
		asked := time.Now()
		err := persist(ctx, func() (err error) {
			chunk, err = s.call(ctx, node, wire.MethodExportRead, at)
			return err
		})
		if err != nil || len(chunk) == 0 {
			return err
		}
		if err := host.EachRow(chunk, w.Row); err != nil {
			return err
		}
		if rateBytes > 0 && !retry.Pause(ctx, time.Duration(len(chunk))*time.Second/time.Duration(rateBytes)-time.Since(asked)) {
			return ctx.Err()
		}
	}
}

// open asks the group's voters in turn, until the leader starts an export.
func (s *Service) open(ctx context.Context, g ident.Group) (ident.Node, openReply, error) {
	v := s.cfg.Source.View()
	var failure error = oerr.Errorf(op, oerr.Unavailable, "it has no leader; check objstore admin info")
	for _, r := range v.Groups[g].Replicas {
		if r.Learner {
			continue
		}
		var opened openReply
		reply, err := s.call(ctx, r.Node, wire.MethodExportOpen, openRequest{Group: g})
		switch {
		case err == nil:
			err = decode(reply, &opened)
			return r.Node, opened, err
		case oerr.Is(err, oerr.Busy):
			failure = err
		}
	}
	return 0, openReply{}, failure
}

// persist repeats f for up to retryWindow while it fails for a passing reason.
func persist(ctx context.Context, f func() error) error {
	for began := time.Now(); ; {
		if err := f(); err == nil || !retry.Transient(err) || time.Since(began) > retryWindow || !retry.Pause(ctx, retryPause) {
			return err
		}
	}
}
