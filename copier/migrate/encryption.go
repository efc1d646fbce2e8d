package migrate

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"strings"
	"sync"

	"objstore/copier"
	"objstore/internal/keys/sse"
)

// The source decrypts what it serves, so a plain copy would lose the protection unnoticed. Each
// write therefore asks for its original's mode and key name, and fails if that is refused. Only
// Options.IgnoreEncryption lets an encrypted original have an unencrypted copy.

const (
	encryptionSetting = "encryption"
	maxProbes         = 1000 // results kept for one bucket

	encryptionAdvice = "set up the master key here, replace a KMS key with --kms-key, or pass --ignore-encryption"
)

// translateEncryption returns a bucket's configuration as the destination would return it, so that
// the two can be compared. It is nil if the configuration has no effect.
func translateEncryption(config copier.Element, kmsKey string) []byte {
	source, e := config.Child("Rule"), copier.DefaultOf(config).Translate(kmsKey)
	var rule []copier.Element
	if e.Algorithm != "" {
		rule = append(rule, copier.NewElement(copier.DefaultElement, "",
			copier.NewElement("SSEAlgorithm", e.Algorithm), copier.NewElement("KMSMasterKeyID", e.Key)))
	}
	if blocked := source.Child("BlockedEncryptionTypes"); blocked.Child("EncryptionType").Text == "SSE-C" {
		rule = append(rule, blocked)
	}
	if rule == nil {
		return nil
	}
	rule = append(rule, copier.NewElement("BucketKeyEnabled", cmp.Or(source.Child("BucketKeyEnabled").Text, "false")))
	return copier.NewElement("ServerSideEncryptionConfiguration", "", copier.NewElement("Rule", "", rule...)).Bytes()
}

// syncEncryption carries the bucket's default over, and records the one that is then in force.
func (b *bucketSync) syncEncryption(ctx context.Context) (err error) {
	s := &setting{name: encryptionSetting, early: true}
	if !b.dst.Absent {
		if s.have, err = b.dst.Document(ctx, b.dst.Self(), s.name); err != nil {
			return err
		}
	}
	if !b.IgnoreEncryption && b.copiesSettings() {
		var source copier.Element
		if err := b.src.Decode(ctx, b.src.Self(), s.name, &source); err != nil {
			return fmt.Errorf("%w; --ignore-encryption does not need this setting", err)
		}
		s.want = translateEncryption(source, b.KMSKey)
		s.guards = s.want != nil
		if err := b.write(ctx, s); err != nil {
			return fmt.Errorf("no objects were copied, because the default encryption is not in force; %s: %w",
				encryptionAdvice, err)
		}
	}
	var config copier.Element
	if len(s.have) > 0 {
		err = xml.Unmarshal(s.have, &config)
	}
	b.defaultEncryption = copier.DefaultOf(config)
	return b.dst.Wrap(err)
}

// probes holds the results of probeEncryption.
type probes struct {
	sync.Mutex
	results map[copier.Encryption]error
}

// probeEncryption tries a key with an empty upload. Otherwise a missing key would only show after
// each of its objects has been read from the source.
func (k *keySync) probeEncryption(ctx context.Context, e copier.Encryption) error {
	k.probes.Lock()
	err, known := k.probes.results[e]
	k.probes.Unlock()
	if known || k.DryRun || e == k.defaultEncryption {
		return err
	}
	id, err := k.transfer.StartUpload(ctx, e.Header())
	switch r := copier.Response(err); {
	case err == nil:
		k.transfer.AbortUpload(ctx, id)
	case copier.Transient(err):
		return err
	case strings.HasPrefix(r.Code, "KMS.") || r.Code == "NotImplemented" || r.Code == "InvalidArgument":
		err = copier.Permanentf("it cannot be encrypted as at the source; %s: %w", encryptionAdvice, err)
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
func (k *keySync) noteEncryption(o *copier.Original, here copier.Encryption) {
	switch there := copier.EncryptionOf(o.Header); {
	case there.Algorithm == "":
	case here.Algorithm == "" && k.IgnoreEncryption:
		k.note(Changed, "encrypted at the source, but stored unencrypted here")
	case here.Algorithm == "":
		k.note(Skipped, "encrypted at the source, but an earlier copy is unencrypted; "+
			"--overwrite replaces it unless it is locked")
	case here.Algorithm != there.Algorithm:
		k.note(Changed, "encrypted with "+here.Algorithm+" instead of "+there.Algorithm)
	case k.defaultEncryption.Algorithm == "": // MinIO can encrypt everything without a bucket setting
		k.note(Changed, "encrypted, but the bucket has no default encryption for new objects")
	}
	if here.Opaque() {
		k.note(Changed, fmt.Sprintf("uses the KMS key %q here, and has a random ETag", cmp.Or(here.Key, sse.DefaultKeyName)))
	}
}
