package migrate

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"objstore/internal/policy"
	"objstore/internal/sse"
)

// The source decrypts what it serves, so a plain copy would lose the protection unnoticed. Each
// write therefore asks for its original's mode and key name, and fails if that is refused. Only
// Options.IgnoreEncryption lets an encrypted original have an unencrypted copy.

const (
	sseHeader        = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader     = sseHeader + "-Aws-Kms-Key-Id"
	kmsContextHeader = sseHeader + "-Context"
	sseKMS           = "aws:kms"

	encryptionSetting = "encryption"
	defaultElement    = "ApplyServerSideEncryptionByDefault"
	maxProbes         = 1000 // results kept for one bucket

	encryptionAdvice = "set up the master key here, replace a KMS key with --kms-key, or pass --ignore-encryption"
)

var errCustomerKey = permanentf("it is encrypted with a customer's key (SSE-C); " +
	"the key's owner must copy it, and --exclude then leaves it alone")

// encryption is SSE-S3, or SSE-KMS with a key's name. Zero is none.
type encryption struct{ algorithm, key string }

// opaque reports whether objects and parts get random ETags here.
func (e encryption) opaque() bool { return e.algorithm == sseKMS }

func (e encryption) header() http.Header {
	h := http.Header{}
	if e.algorithm != "" {
		h.Set(sseHeader, e.algorithm)
	}
	if e.key != "" {
		h.Set(kmsKeyHeader, e.key)
	}
	return h
}

func encryptionOf(h http.Header) encryption { return encryption{h.Get(sseHeader), h.Get(kmsKeyHeader)} }

// defaultOf returns the encryption in a bucket's configuration.
func defaultOf(config element) encryption {
	e := config.child("Rule").child(defaultElement)
	return encryption{e.child("SSEAlgorithm").Text, e.child("KMSMasterKeyID").Text}
}

// translate returns the encryption here for e at the source. kmsKey, if set, replaces a KMS key.
func (e encryption) translate(kmsKey string) encryption {
	if strings.HasPrefix(e.algorithm, sseKMS) { // also AWS's double layer, aws:kms:dsse
		return encryption{sseKMS, policy.KMSKeyName(cmp.Or(kmsKey, e.key))}
	}
	return encryption{algorithm: e.algorithm}
}

// translateEncryption returns a bucket's configuration as the destination would return it, so that
// the two can be compared. It is nil if the configuration has no effect.
func translateEncryption(config element, kmsKey string) []byte {
	source, e := config.child("Rule"), defaultOf(config).translate(kmsKey)
	var rule []element
	if e.algorithm != "" {
		rule = append(rule, newElement(defaultElement, "",
			newElement("SSEAlgorithm", e.algorithm), newElement("KMSMasterKeyID", e.key)))
	}
	if blocked := source.child("BlockedEncryptionTypes"); blocked.child("EncryptionType").Text == "SSE-C" {
		rule = append(rule, blocked)
	}
	if rule == nil {
		return nil
	}
	rule = append(rule, newElement("BucketKeyEnabled", cmp.Or(source.child("BucketKeyEnabled").Text, "false")))
	return newElement("ServerSideEncryptionConfiguration", "", newElement("Rule", "", rule...)).bytes()
}

// syncEncryption carries the bucket's default over, and records the one that is then in force.
func (b *bucketSync) syncEncryption(ctx context.Context) (err error) {
	s := &setting{name: encryptionSetting, early: true}
	if !b.dst.absent {
		if s.have, err = b.dst.document(ctx, b.dst.self(), s.name); err != nil {
			return err
		}
	}
	if !b.IgnoreEncryption && b.copiesSettings() {
		var source element
		if err := b.src.decode(ctx, b.src.self(), s.name, &source); err != nil {
			return fmt.Errorf("%w; --ignore-encryption does not need this setting", err)
		}
		s.want = translateEncryption(source, b.KMSKey)
		s.guards = s.want != nil
		if err := b.write(ctx, s); err != nil {
			return fmt.Errorf("no objects were copied, because the default encryption is not in force; %s: %w",
				encryptionAdvice, err)
		}
	}
	var config element
	if len(s.have) > 0 {
		err = xml.Unmarshal(s.have, &config)
	}
	b.defaultEncryption = defaultOf(config)
	return b.dst.wrap(err)
}

// encryptionFor returns the encryption of a new copy, given its original's headers.
func (b *bucketSync) encryptionFor(h http.Header) encryption {
	if e := encryptionOf(h); e.algorithm != "" && !b.IgnoreEncryption {
		return e.translate(b.KMSKey)
	}
	return b.defaultEncryption
}

// probes holds the results of probeEncryption.
type probes struct {
	sync.Mutex
	results map[encryption]error
}

// probeEncryption tries a key with an empty upload. Otherwise a missing key would only show after
// each of its objects has been read from the source.
func (k *keySync) probeEncryption(ctx context.Context, e encryption) error {
	k.probes.Lock()
	err, known := k.probes.results[e]
	k.probes.Unlock()
	if known || k.DryRun || e == k.defaultEncryption {
		return err
	}
	id, err := k.startUpload(ctx, e.header())
	switch r := response(err); {
	case err == nil:
		k.abortUpload(ctx, id)
	case transient(err):
		return err
	case strings.HasPrefix(r.Code, "KMS.") || r.Code == "NotImplemented" || r.Code == "InvalidArgument":
		err = permanentf("it cannot be encrypted as at the source; %s: %w", encryptionAdvice, err)
	default:
		return nil // a policy may refuse the probe and accept the copy
	}
	k.probes.Lock()
	defer k.probes.Unlock()
	if len(k.probes.results) < maxProbes {
		k.probes.results[e] = err
	}
	return err
}

// noteEncryption reports how the encryption of a copy differs from its original's.
func (k *keySync) noteEncryption(o *original, here encryption) {
	switch there := encryptionOf(o.header); {
	case there.algorithm == "":
	case here.algorithm == "" && k.IgnoreEncryption:
		k.note(Changed, "encrypted at the source, but stored unencrypted here")
	case here.algorithm == "":
		k.note(Skipped, "encrypted at the source, but an earlier copy is unencrypted; "+
			"--overwrite replaces it unless it is locked")
	case here.algorithm != there.algorithm:
		k.note(Changed, "encrypted with "+here.algorithm+" instead of "+there.algorithm)
	case k.defaultEncryption.algorithm == "": // MinIO can encrypt everything without a bucket setting
		k.note(Changed, "encrypted, but the bucket has no default encryption for new objects")
	}
	if here.opaque() {
		k.note(Changed, fmt.Sprintf("uses the KMS key %q here, and has a random ETag", cmp.Or(here.key, sse.DefaultKeyName)))
	}
}
