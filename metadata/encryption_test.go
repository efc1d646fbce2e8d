package metadata

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

var (
	sampleEncryption = Encryption{SSEKMS, sse.Salt{1}, testID('K', 1), "tenant", `{"a":"b"}`}
	sampleCustomer   = Encryption{Mode: SSEC, Salt: sse.Salt{1}, KeyID: testID('C', 1)}
	sampleDefault    = DefaultEncryption{SSEKMS, "tenant", true, true}
)

func encryptedAnswer() *Answer {
	return &Answer{
		Version:           &Version{Encryption: sampleEncryption, Tags: sampleTags, Parts: []Part{{Blob: sampleBlob(), Salt: sse.Salt{2}}}},
		Upload:            &Upload{Encryption: sampleCustomer},
		DefaultEncryption: sampleDefault,
		Keys:              []BucketKey{{bucketA, "tenant", testID('K', 1), []byte("wrapped")}},
	}
}

// encryptionEncodings returns their lines of the golden file.
func encryptionEncodings() string {
	a, span := encryptedAnswer(), spanState{Encryption: spanEncryption{sampleDefault, 2}}
	return fmt.Sprintf("answer-encrypted %x\nv-encrypted %x\ns-encrypted %x\nk-key %x\n",
		a.Append(nil), appendVersionRow(nil, a.Version), span.append(nil), new(keys).bucketKey("tenant"))
}

func TestEncryptionComesBackFromItsEncodings(t *testing.T) {
	if got, err := DecodeAnswer(encryptedAnswer().Append(nil)); err != nil || !reflect.DeepEqual(got, encryptedAnswer()) {
		t.Errorf("answer %+v, %v", got, err)
	}
	for blocks := range 8 {
		span := spanState{spanSettings: spanSettings{QuotaBytes: int64(blocks & 1)}, Index: pgIndex{Complete: blocks&2 != 0},
			Encryption: spanEncryption{Keys: uint64(blocks & 4)}}
		if got, err := decodeSpanState(span.append(nil)); err != nil || *got != span {
			t.Errorf("span %+v, %v; want %+v", got, err, span)
		}
	}
}

func TestAnUnknownCipherOrModeStopsTheReplica(t *testing.T) {
	put := func(mode EncryptionMode) []byte {
		return (&Command{Op: OpPut, Version: &Version{Encryption: Encryption{Mode: mode, Salt: sse.Salt{1}}}}).Append(nil)
	}
	expectStop(t, put(SSEC+1))
	data := put(SSEC)
	data[firstDifference(data, put(SSES3))-1]++
	expectStop(t, data)
}

func setKey(name string, id int, wrapped, old string) *Command {
	return &Command{Op: OpSetBucketKey, BucketKey: &BucketKey{Name: name, ID: testID('K', id), Wrapped: []byte(wrapped)}, OldWrapped: []byte(old)}
}

func (g *group) encrypted(enc Encryption) *Command {
	c := g.inline("k", strings.Repeat("x", int(enc.StoredSize(MaxInline))))
	c.Version.Encryption = enc
	c.Version.Size = MaxInline
	c.Version.ETag = "e"
	return c
}

func TestOnlyTheWrappingOfABucketKeyChanges(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.refused(oerr.PreconditionFailed, setKey("a", 1, "v2", "v1"))
	g.must(setKey("a", 1, "v1", ""))
	g.refused(oerr.PreconditionFailed, setKey("a", 2, "other", ""))
	g.refused(oerr.PreconditionFailed, setKey("a", 2, "other", "v1"))
	g.must(setKey("a", 1, "v2", "v1"))
	g.refused(oerr.PreconditionFailed, setKey("a", 1, "late", "v1"))
	want := []BucketKey{{bucketA, "a", testID('K', 1), []byte("v2")}}
	if got := g.ask(&Query{Op: QueryEncryption, KeyName: "a"}).Keys; !reflect.DeepEqual(got, want) {
		t.Errorf("keys %+v", got)
	}
}

func TestBucketKeysAreLimitedAndListedInPages(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	for i := range MaxBucketKeys {
		g.must(setKey(fmt.Sprint(i), 1, "v1", ""))
	}
	g.refused(oerr.LimitExceeded, setKey("more", 1, "v1", ""))
	g.must(setKey("0", 1, "v2", "v1"))
	seen := map[string]bool{}
	for page := (&Answer{Truncated: true}); page.Truncated; {
		page = g.ask(&Query{Op: QueryBucketKeys, After: page.Next, Max: 1})
		seen[page.Keys[0].Name] = true
	}
	g.must(&Command{Op: OpSealSpan})
	if left := g.ask(&Query{Op: QueryBucketKeys}).Keys; len(seen) != MaxBucketKeys || len(left) > 0 {
		t.Errorf("listed %d keys, and %d of the deleted bucket", len(seen), len(left))
	}
}

func TestApplyRefusesWritesFromOutdatedCaches(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	refused := func(enc Encryption) {
		t.Helper()
		g.refused(oerr.EncryptionChanged, g.encrypted(enc))
		g.refused(oerr.EncryptionChanged, &Command{Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: testID('U', 9), Encryption: enc}})
	}
	refused(sampleEncryption)
	g.must(setKey("tenant", 1, "v1", ""))
	otherKey := sampleEncryption
	otherKey.KeyID = testID('K', 2)
	refused(otherKey)

	g.must(g.encrypted(sampleCustomer))
	begunBefore := g.uploadParts("early", Upload{ID: testID('U', 1)}, 1)
	g.must(&Command{Op: OpSetDefaultEncryption, DefaultEncryption: sampleDefault})
	refused(Encryption{})
	refused(sampleCustomer)
	g.must(g.encrypted(sampleEncryption))
	g.must(begunBefore)
	g.must(&Command{Op: OpSetDefaultEncryption})
	g.must(g.encrypted(Encryption{}))
}

func TestAPartIsEncryptedExactlyIfItsUploadIs(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	for i, enc := range []Encryption{{}, sampleCustomer} {
		id, part := testID('U', i+1), &Part{Number: 1, Blob: g.blob(0)}
		part.Size = part.Blob.Size
		if !enc.Encrypted() {
			part.Size, part.Salt = part.Size-sse.TagSize, sse.Salt{1}
		}
		g.must(&Command{Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: id, Encryption: enc}})
		g.refused(oerr.EncryptionMismatch, &Command{Op: OpPutPart, Key: "k", UploadID: id, Part: part})
	}
}

func TestInvalidEncryptionIsRefused(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	edited := func(edit func(*Version)) *Command {
		c := g.encrypted(sampleEncryption)
		edit(c.Version)
		return c
	}
	plainBlob := g.big("k", g.blob(0))
	plainBlob.Version.Encryption = sampleCustomer
	plainBlob.Version.Size -= sse.TagSize
	for name, c := range map[string]*Command{
		"no salt":             edited(func(v *Version) { v.Encryption.Salt = sse.Salt{} }),
		"no key ID":           edited(func(v *Version) { clear(v.Encryption.KeyID[:]) }),
		"no key name":         edited(func(v *Version) { v.Encryption.KeyName = "" }),
		"context with SSE-S3": edited(func(v *Version) { v.Encryption.Mode = SSES3 }),
		"no tag":              edited(func(v *Version) { v.Size += sse.TagSize }),
		"blob without a salt": plainBlob,
		"upload without key":  {Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: testID('U', 1), Encryption: Encryption{Mode: SSEC, Salt: sse.Salt{1}}}},
		"SSE-C as default":    {Op: OpSetDefaultEncryption, DefaultEncryption: DefaultEncryption{Mode: SSEC}},
		"empty wrapped key":   setKey("a", 1, "", ""),
	} {
		if r := g.do(c); r.Code != 1+uint8(oerr.InvalidArgument) {
			t.Errorf("%s: got code %d (%s), want InvalidArgument", name, r.Code, r.Detail)
		}
	}
}
