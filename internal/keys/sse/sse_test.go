package sse

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
)

func sealAll(b *Body, plain []byte) (stored []byte) {
	for i := range Segments(int64(len(plain))) {
		stored = b.Seal(stored, plain[i*PlainSegment:][:b.PlainLen(i)], i)
	}
	return stored
}

func openAll(b *Body, stored []byte) (plain []byte, err error) {
	for i := int64(0); i < Segments(b.size) && err == nil; i++ {
		n := min(len(stored), StoredSegment)
		plain, err = b.Open(plain, stored[:n], i)
		stored = stored[n:]
	}
	return plain, err
}

// vector is one example of the format. Byte i of its plaintext is i modulo 251.
type vector struct {
	Name           string `json:"name"`
	Secret         []byte `json:"secret"`
	Salt           []byte `json:"salt"`
	Context        string `json:"context"`
	PartSalt       []byte `json:"part_salt"`
	Size           int64  `json:"size"`
	BucketKeyID    []byte `json:"bucket_key_id"`
	CustomerKeyID  []byte `json:"customer_key_id"`
	Checksum       []byte `json:"checksum"`
	StoredChecksum []byte `json:"stored_checksum"`
	Stored         []byte `json:"stored"`
}

func (v *vector) plain() []byte {
	b := make([]byte, v.Size)
	for i := range b {
		b[i] = byte(i % 251)
	}
	return b
}

// The vectors stand for stored data, so they have no -update flag.
func TestTheFormatMatchesItsVectors(t *testing.T) {
	data, err := os.ReadFile("testdata/vectors.json")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Vectors []vector }
	if err := json.Unmarshal(data, &file); err != nil || len(file.Vectors) == 0 {
		t.Fatalf("%d vectors: %v", len(file.Vectors), err)
	}
	for _, v := range file.Vectors {
		key := NewSecret((*Key)(v.Secret)).Object(Salt(v.Salt), v.Context)
		body := key.Body(Salt(v.PartSalt), v.Size)
		if !bytes.Equal(sealAll(body, v.plain()), v.Stored) || StoredSize(v.Size) != int64(len(v.Stored)) {
			t.Errorf("%s: the ciphertext differs", v.Name)
		}
		if plain, err := openAll(body, v.Stored); err != nil || !bytes.Equal(plain, v.plain()) {
			t.Errorf("%s: the plaintext differs: %v", v.Name, err)
		}
		if Key(v.Secret).ID() != [16]byte(v.BucketKeyID) || key.Verifier() != [16]byte(v.CustomerKeyID) {
			t.Errorf("%s: a key ID differs", v.Name)
		}
		if sum, err := key.Checksums().Open(nil, nil, v.StoredChecksum, nil); err != nil || !bytes.Equal(sum, v.Checksum) {
			t.Errorf("%s: checksum %x, %v", v.Name, sum, err)
		}
	}
}

func TestASegmentOpensOnlyAtItsOwnPlace(t *testing.T) {
	const size, s = 3 * PlainSegment, StoredSegment
	key := NewSecret(&Key{1}).Object(Salt{2}, "context")
	body := key.Body(Salt{3}, size)
	stored := sealAll(body, testrand.Bytes(size, 1, 1))
	for name, c := range map[string]struct {
		body   *Body
		stored []byte
	}{
		"changed":                {body, slices.Concat([]byte{^stored[0]}, stored[1:])},
		"swapped":                {body, slices.Concat(stored[s:2*s], stored[:s], stored[2*s:])},
		"cut off":                {body, stored[:2*s]},
		"cut off, with its size": {key.Body(Salt{3}, 2*PlainSegment), stored[:2*s]},
		"a smaller size":         {key.Body(Salt{3}, size-1), stored},
		"another part":           {key.Body(Salt{4}, size), stored},
		"another object":         {NewSecret(&Key{1}).Object(Salt{4}, "context").Body(Salt{3}, size), stored},
		"another context":        {NewSecret(&Key{1}).Object(Salt{2}, "").Body(Salt{3}, size), stored},
		"another secret":         {NewSecret(&Key{4}).Object(Salt{2}, "context").Body(Salt{3}, size), stored},
	} {
		if plain, err := openAll(c.body, c.stored); !oerr.IsCorrupt(err) || plain != nil {
			t.Errorf("%s: %d bytes, %v", name, len(plain), err)
		}
	}
}

func TestAKeyIsNeverPrinted(t *testing.T) {
	var out strings.Builder
	key := Key(bytes.Repeat([]byte{'z'}, len(Key{})))
	fmt.Fprintf(&out, "%v %#v %x %s %+v", key, key, &key, key, struct{ K *Key }{&key})
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "key", key)
	if strings.Count(out.String(), redacted) != 6 {
		t.Error(out.String())
	}
}

func FuzzOpen(f *testing.F) {
	key := NewSecret(&Key{1}).Object(Salt{2}, "")
	genuine := sealAll(key.Body(Salt{}, 5), []byte("hello"))
	f.Add(genuine, int64(5), int64(0))
	f.Fuzz(func(t *testing.T, stored []byte, size, segment int64) {
		_, err := key.Body(Salt{}, size).Open(nil, stored, segment)
		if (err == nil) != (bytes.Equal(stored, genuine) && size == 5 && segment == 0) {
			t.Fatalf("segment %d of %d bytes: %v", segment, size, err)
		}
	})
}

func TestConcurrentDerivationsAgreeWithTheStandardHKDF(t *testing.T) {
	key := Key{1}
	secret := NewSecret(&key)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for n := range 300 {
				info := strings.Repeat("x", n)
				if secret.expand(info[:n/2], info[n/2:]) != Key(must(hkdf.Expand(sha256.New, key[:], info, len(key)))) {
					t.Errorf("wrong key for %d bytes of info", n)
				}
			}
		})
	}
	wg.Wait()
}
