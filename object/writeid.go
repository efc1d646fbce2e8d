package object

import (
	"bytes"
	"context"
	"strings"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// putResult returns the result of a successful put. own is the version that this attempt proposed,
// with its checksums in plaintext.
//
// Two attempts of one write differ in their salts, and may have random ETags and encrypted checksums.
// A repeated put therefore reports the first attempt's values. It also compares the digests here,
// where the key is, so that no row has to hold one that confirms a guess of an encrypted body.
func (e *Engine) putResult(ctx context.Context, req *PutRequest, own metadata.Version, res *metadata.Result) (PutResult, error) {
	const op = "object.put"
	if !res.Repeated {
		return PutResult{Version: own}, nil
	}
	first := own
	first.ETag = res.ETag
	first.Checksums = res.Checksums
	first.Encryption = res.Encryption
	first.Parts = nil
	// Without a mode in the request, the bucket's default may have changed between the attempts.
	if req.Encryption.Mode != metadata.Unencrypted && req.Encryption.Mode != first.Encryption.Mode {
		return PutResult{}, oerr.Errorf(op, oerr.WriteMismatch, "the write ID was used with another mode of encryption")
	}
	if first.Encryption.Mode.Opaque() {
		key, err := e.objectKeyOf(ctx, req.Bucket, &first.Encryption, req.Encryption.CustomerKey)
		if oerr.Is(err, oerr.WrongCustomerKey) || oerr.Is(err, oerr.EncryptionMismatch) {
			return PutResult{}, oerr.E(op, oerr.WriteMismatch, err)
		}
		if err == nil {
			err = hideChecksums(&first).reveal(&first, key)
		}
		if err != nil {
			return PutResult{}, err
		}
	}
	if digestsDiffer(&first, &own) {
		return PutResult{}, oerr.Errorf(op, oerr.WriteMismatch, "the write ID was used with another body")
	}
	return PutResult{Version: first, Repeated: true}, nil
}

// digestsDiffer compares the digests that both versions have. Which ones an attempt has depends on
// its transport and on its node's settings.
func digestsDiffer(a, b *metadata.Version) bool {
	for _, x := range a.Checksums {
		for _, y := range b.Checksums {
			if x.Algorithm == y.Algorithm && !bytes.Equal(x.Value, y.Value) {
				return true
			}
		}
	}
	random := strings.HasSuffix(a.ETag, singlePartSuffix) || strings.HasSuffix(b.ETag, singlePartSuffix)
	return !random && a.ETag != b.ETag
}
