package copier

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"objstore/iam/policy"
)

const (
	sseHeader        = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader     = sseHeader + "-Aws-Kms-Key-Id"
	kmsContextHeader = sseHeader + "-Context"
	sseKMS           = "aws:kms"

	DefaultElement = "ApplyServerSideEncryptionByDefault"
)

// ErrCustomerKey is the error of reading a version that is encrypted with SSE-C.
var ErrCustomerKey = Permanentf("it is encrypted with a customer's key (SSE-C); " +
	"the key's owner must copy it, and --exclude then leaves it alone")

// Encryption is SSE-S3, or SSE-KMS with a key's name. Zero is none.
type Encryption struct{ Algorithm, Key string }

// Opaque reports whether objects and parts get random ETags here.
func (e Encryption) Opaque() bool { return e.Algorithm == sseKMS }

// Header returns the headers that ask for e.
func (e Encryption) Header() http.Header {
	h := http.Header{}
	if e.Algorithm != "" {
		h.Set(sseHeader, e.Algorithm)
	}
	if e.Key != "" {
		h.Set(kmsKeyHeader, e.Key)
	}
	return h
}

// EncryptionOf returns the encryption that a response reports.
func EncryptionOf(h http.Header) Encryption { return Encryption{h.Get(sseHeader), h.Get(kmsKeyHeader)} }

// DefaultOf returns the encryption in a bucket's configuration.
func DefaultOf(config Element) Encryption {
	e := config.Child("Rule").Child(DefaultElement)
	return Encryption{e.Child("SSEAlgorithm").Text, e.Child("KMSMasterKeyID").Text}
}

// Translate returns the encryption here for e at the source. kmsKey, if set, replaces a KMS key.
func (e Encryption) Translate(kmsKey string) Encryption {
	if strings.HasPrefix(e.Algorithm, sseKMS) { // also AWS's double layer, aws:kms:dsse
		return Encryption{sseKMS, policy.KMSKeyName(cmp.Or(kmsKey, e.Key))}
	}
	return Encryption{Algorithm: e.Algorithm}
}

// encryptionFor returns the encryption of a new copy, given its original's. In replication, the
// bucket's default KMS key comes first: the destination's owner has chosen it, and the source's
// names may mean nothing there.
func (t *Transfer) encryptionFor(original Encryption) Encryption {
	ownKey := t.Dst.replicating && strings.HasPrefix(t.DefaultEncryption.Algorithm, sseKMS)
	if ownKey || original.Algorithm == "" || t.IgnoreEncryption {
		return t.DefaultEncryption
	}
	return original.Translate(t.KMSKey)
}

// randomETag reports whether the ETag of a copy is unknown before it is written. objstore keeps
// the MD5 under SSE-S3, which other stores need not do.
func (t *Transfer) randomETag(e Encryption) bool {
	return e.Opaque() || (t.Dst.otherVendor && e.Algorithm != "")
}

// tryEncryption fails if the destination refuses or ignores e. It sends no data of an object.
func (t *Transfer) tryEncryption(ctx context.Context, e Encryption) error {
	id, err := t.StartUpload(ctx, e.Header())
	if err != nil && e.Opaque() {
		return fmt.Errorf("SSE-KMS objects need a default KMS key on the destination's bucket, "+
			"or a master key there with the same name as here: %w", err)
	}
	if err != nil {
		return fmt.Errorf("encrypted objects need a master key at the destination: %w", err)
	}
	defer t.AbortUpload(ctx, id)
	q := Call{Method: http.MethodPut, To: t.Dst.At(t.Key, Version{}), Query: partQuery(id, ownerPart)}
	_, answer, err := t.Dst.Send(ctx, q.withDocument(t.UploadMark))
	if err == nil && EncryptionOf(answer).Algorithm == "" {
		err = Permanentf("the destination ignores requests to encrypt; set up server-side encryption there")
	}
	return err
}
