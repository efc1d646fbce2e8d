package object

import (
	"cmp"
	"context"
	"time"

	"objstore/cluster"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// A gateway must know a bucket's default encryption before it sends a byte anywhere: a refused commit
// would leave plaintext in shards and Raft logs. Asking the span for every PUT would slow all buckets
// down. So gateways ask only about buckets that group 0 marks, or while their copy of it is
// outdated. The invariant: a write follows every default that was set defaultDelay before it began, and
// a change waits that long. Apply refuses an unencrypted write that began earlier.
const (
	defaultTTL   = time.Second // of a cached default
	defaultDelay = 2 * defaultTTL
)

// Encryption is the encryption that a write asks for. The zero value is the bucket's default.
type Encryption struct {
	Mode        metadata.EncryptionMode
	KeyName     string   // for SSEKMS; empty is the bucket's default key, or else the cluster's
	Context     string   // for SSEKMS
	CustomerKey *sse.Key // for SSEC
}

// ResolveEncryption returns the encryption that a write to the bucket would get.
func (e *Engine) ResolveEncryption(ctx context.Context, bucket string, asked Encryption) (Encryption, error) {
	const op = "object.encryption"
	if (asked.Mode == metadata.SSEC) != (asked.CustomerKey != nil) {
		return asked, oerr.Errorf(op, oerr.EncryptionMismatch, "SSE-C needs a customer key, and no other mode takes one")
	}
	def, err := e.cachedDefault(ctx, bucket)
	if err != nil {
		return asked, err
	}
	switch asked.Mode = cmp.Or(asked.Mode, def.Mode); asked.Mode {
	case metadata.Unencrypted:
		return asked, nil
	case metadata.SSES3:
		asked.KeyName = sse.DefaultKeyName
	case metadata.SSEKMS:
		asked.KeyName = cmp.Or(asked.KeyName, def.KeyName, sse.DefaultKeyName)
	case metadata.SSEC:
		if def.BlockCustomerKeys {
			return asked, oerr.Errorf(op, oerr.PermissionDenied, "bucket %q blocks SSE-C: use another mode, or change its encryption configuration", bucket)
		}
	}
	return asked, nil
}

func (e *Engine) cachedDefault(ctx context.Context, bucket string) (metadata.DefaultEncryption, error) {
	current := e.d.ViewConfirmed == nil || e.d.ViewConfirmed(defaultDelay)
	b, err := e.bucket(ctx, bucket)
	if err != nil {
		return metadata.DefaultEncryption{}, err
	}
	if !b.MayEncrypt && current {
		return metadata.DefaultEncryption{}, nil
	}
	return e.defaults.get(ctx, b.ID, func(ctx context.Context) (metadata.DefaultEncryption, error) {
		return e.DefaultEncryption(ctx, bucket)
	})
}

// DefaultEncryption returns a bucket's encryption configuration, which is zero if it has none.
func (e *Engine) DefaultEncryption(ctx context.Context, bucket string) (metadata.DefaultEncryption, error) {
	ans, err := e.query(ctx, bucket, &metadata.Query{Op: metadata.QueryEncryption})
	if err != nil {
		return metadata.DefaultEncryption{}, oerr.Wrap("object.default_encryption", err)
	}
	return ans.DefaultEncryption, nil
}

// SetDefaultEncryption replaces a bucket's encryption configuration, unless its master key cannot be
// used. It returns when all gateways follow the change, which takes two seconds.
func (e *Engine) SetDefaultEncryption(ctx context.Context, bucket string, def metadata.DefaultEncryption) error {
	const op = "object.set_default_encryption"
	if def == (metadata.DefaultEncryption{}) {
		if old, err := e.DefaultEncryption(ctx, bucket); err != nil || old == def {
			return err
		}
	}
	if def.Mode.UsesKMS() {
		if _, err := e.bucketKey(ctx, bucket, cmp.Or(def.KeyName, sse.DefaultKeyName), true); err != nil {
			return err
		}
	}
	b, err := e.markEncrypted(ctx, bucket)
	if err == nil {
		_, err = e.commandByID(ctx, b.ID, &metadata.Command{Op: metadata.OpSetDefaultEncryption, DefaultEncryption: def})
	}
	if err != nil {
		return oerr.Wrap(op, err)
	}
	select {
	case <-time.After(defaultDelay):
		return nil
	case <-ctx.Done():
		return oerr.Wrap(op, ctx.Err())
	}
}

func (e *Engine) markEncrypted(ctx context.Context, bucket string) (*cluster.Bucket, error) {
	b, err := e.bucket(ctx, bucket)
	if err != nil || b.MayEncrypt {
		return b, err
	}
	ctx, cancel := context.WithTimeout(ctx, e.cfg.MetadataTimeout)
	defer cancel()
	res, err := e.d.Cluster.Exec(ctx, &cluster.Command{Op: cluster.OpMarkEncrypted, RequestID: e.d.NewID(), Bucket: b.Name, BucketID: b.ID})
	return b, cmp.Or(err, res.Err())
}
