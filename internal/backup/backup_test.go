package backup

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/age"

	"objstore/internal/format"
	"objstore/internal/ident"
)

var update = flag.Bool("update", false, "rewrite the golden file")

type row struct{ key, value string }

type group struct {
	Snapshot
	rows []row
}

// fixture is a cluster and an operator's key.
type fixture struct {
	header Header
	ca     *ecdsa.PrivateKey
	key    *Key
	file   string // of the key
}

var (
	sampleTime = time.UnixMilli(1790000000123).UTC()
	sampleKeys = Keys{Seal: []byte("the seal key"), Gossip: []byte("the gossip key")}
)

func sample() []group {
	return []group{
		{Snapshot{1, 70, 3, sampleTime}, []row{{"", "empty key"}, {"a secret name", "a secret value"}, {"b", ""}}},
		{Snapshot{2, 1, 1, sampleTime.Add(time.Second)}, nil},
		{Snapshot{0, 1 << 40, 9, sampleTime.Add(time.Minute)}, []row{{"a", "root"}}},
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newFixture() *fixture {
	ca := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert := must(x509.CreateCertificate(rand.Reader, template, template, ca.Public(), ca))
	key, file, err := GenerateKey()
	if err != nil {
		panic(err)
	}
	return &fixture{Header{Origin: Origin{Cluster: ident.New(), CACert: cert}, Format: 1, Time: sampleTime, Groups: []ident.Group{1, 2, 0}}, ca, key, file}
}

func (f *fixture) write(t testing.TB, groups []group) []byte {
	t.Helper()
	var b bytes.Buffer
	w := must(NewWriter(&b, f.header, sampleKeys, f.key.Public(), f.ca))
	var err error
	for _, g := range groups {
		err = errors.Join(err, w.BeginGroup(g.Snapshot))
		for _, r := range g.rows {
			err = errors.Join(err, w.Row([]byte(r.key), []byte(r.value)))
		}
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func readAll(r *Reader) (groups []group, err error) {
	for {
		var g group
		if g.Snapshot, err = r.NextGroup(); errors.Is(err, io.EOF) {
			return groups, nil
		} else if err != nil {
			return nil, err
		}
		if err := r.Rows(func(k, v []byte) error {
			g.rows = append(g.rows, row{string(k), string(v)})
			return nil
		}); err != nil {
			return nil, err
		}
		groups = append(groups, g)
	}
}

func expectContent(t *testing.T, file []byte, key *Key, origin Origin, want []group) {
	t.Helper()
	r, summary, err := Open(bytes.NewReader(file), key, origin, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := readAll(r); err != nil || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(r.Keys(), sampleKeys) {
		t.Fatalf("read %.200v, %v", got, err)
	}
	for i, g := range want {
		if got := summary.Snapshots[i]; got != (GroupSummary{g.Snapshot, uint64(len(g.rows))}) || summary.Bytes != int64(len(file)) {
			t.Errorf("summary of group %d: %+v in %d bytes", g.Group, got, summary.Bytes)
		}
	}
}

func expectRefusal(t *testing.T, what string, err, want error) {
	t.Helper()
	for _, reason := range []error{ErrNotBackup, ErrNewerFormat, ErrOtherCluster, ErrWrongKey, ErrTruncated, ErrDamaged} {
		if errors.Is(err, reason) != errors.Is(want, reason) {
			t.Fatalf("%s: got %v, want %v", what, err, want)
		}
	}
}

func TestABackupReadsBackAndHidesItsContent(t *testing.T) {
	f, groups := newFixture(), sample()
	groups[0].rows = append(groups[0].rows, row{"c", strings.Repeat("x", MaxRowBytes-1)})
	file := f.write(t, groups)
	expectContent(t, file, f.key, f.header.Origin, groups)
	for _, secret := range []string{"a secret", "seal_key", "xxxxxxxx"} {
		if bytes.Contains(file, []byte(secret)) {
			t.Errorf("the file shows %q", secret)
		}
	}
	var last Progress
	s, err := Verify(bytes.NewReader(file), VerifyOptions{Progress: func(p Progress) { last = p }})
	if err != nil || s.Snapshots != nil || s.Header.KeyID != f.key.Public().ID() || last != (Progress{int64(len(file)), 3, 3}) {
		t.Errorf("without a key: %+v, %+v, %v", s, last, err)
	}
}

// The content ends at, just before and just after the end of an age chunk.
func TestTheSignatureIsCheckedAtEveryContentLength(t *testing.T) {
	f, forger := newFixture(), newFixture()
	for n := 64<<10 - 260; n < 64<<10-160; n++ {
		groups := sample()
		groups[2].rows[0].value = strings.Repeat("x", n)
		file := f.write(t, groups)
		expectContent(t, file, f.key, f.header.Origin, groups)
		_, _, err := Open(bytes.NewReader(rewrite(file, forger.ca, version, nil)), f.key, f.header.Origin, nil)
		expectRefusal(t, fmt.Sprint("length ", n), err, ErrDamaged)
	}
}

func TestTheGoldenFileStaysReadable(t *testing.T) {
	const path, keyPath = "testdata/v1.backup", "testdata/v1.key"
	if *update {
		f := newFixture()
		if err := errors.Join(os.WriteFile(path, f.write(t, sample()), 0o644), os.WriteFile(keyPath, []byte(f.file), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	file := must(os.ReadFile(path))
	h := must(Verify(bytes.NewReader(file), VerifyOptions{})).Header
	if h.Format != 1 || !h.Time.Equal(sampleTime) {
		t.Errorf("header: %+v", h)
	}
	expectContent(t, file, must(ReadKey(keyPath)), h.Origin, sample())
}

func TestEveryChangedByteIsDamageAndEveryPrefixIsTruncation(t *testing.T) {
	f := newFixture()
	file := f.write(t, sample())
	for _, key := range []*Key{f.key, nil} {
		opts := VerifyOptions{Key: key, Origin: &f.header.Origin}
		for i := range file {
			_, err := Verify(bytes.NewReader(file[:i]), opts)
			expectRefusal(t, fmt.Sprint("cut at ", i), err, ErrTruncated)
			file[i] ^= 1 << (i % 8)
			_, err = Verify(bytes.NewReader(file), opts)
			expectRefusal(t, fmt.Sprint("changed byte ", i), err, ErrDamaged)
			file[i] ^= 1 << (i % 8)
		}
	}
}

// rewrite copies a file with correct checksums and a signature by ca. edit may change each frame.
func rewrite(file []byte, ca *ecdsa.PrivateKey, version uint32, edit func(kind byte, payload []byte) []byte) []byte {
	var b bytes.Buffer
	r := &frameReader{r: bytes.NewReader(file[preambleBytes:]), hash: sha256.New()}
	w := &frameWriter{w: &b, hash: sha256.New()}
	must(0, w.preamble(version))
	for {
		kind, payload, err := r.frame()
		if must(kind, err) == frameSignature {
			must(0, w.frame(kind, must(ecdsa.SignASN1(rand.Reader, ca, w.hash.Sum(nil)))))
			return b.Bytes()
		}
		if edit != nil {
			payload = edit(kind, payload)
		}
		must(0, w.frame(kind, payload))
	}
}

func TestEachRefusalHasItsOwnReason(t *testing.T) {
	f, other := newFixture(), newFixture()
	good := f.write(t, sample())
	wrongKey := *f
	wrongKey.key = other.key
	newer := *f
	newer.header.Format = format.Newest + 1
	// A forger has the public key, the cluster's ID and its CA certificate, but not the CA's key.
	other.key = f.key
	forger := *other
	forger.header.Cluster = f.header.Cluster
	forged := forger.write(t, sample())
	trueHeader := good[preambleBytes+frameHeadBytes:][:binary.LittleEndian.Uint32(good[preambleBytes+1:])]
	var aborted bytes.Buffer
	must(0, must(NewWriter(&aborted, f.header, sampleKeys, f.key.Public(), f.ca)).Abort("group 1 has no leader"))

	for name, c := range map[string]struct {
		file []byte
		want error
		text string
	}{
		"a copy":          {rewrite(good, f.ca, version, nil), nil, ""},
		"another file":    {[]byte(f.file), ErrNotBackup, ""},
		"a short file":    {[]byte("{}"), ErrNotBackup, ""},
		"another key":     {wrongKey.write(t, sample()), ErrWrongKey, wrongKey.key.Public().ID()},
		"a newer version": {rewrite(good, f.ca, version+1, nil), ErrNewerFormat, "version 2"},
		"a newer level":   {newer.write(t, sample()), ErrNewerFormat, "level"},
		"another cluster": {other.write(t, sample()), ErrOtherCluster, other.header.Cluster.String()},
		"another CA":      {forged, ErrOtherCluster, "CA"},
		"a forgery with the true header": {rewrite(forged, forger.ca, version, func(kind byte, p []byte) []byte {
			if kind == frameHeader {
				return trueHeader
			}
			return p
		}), ErrDamaged, "signature"},
		"extra bytes": {append(slices.Clone(good), 0), ErrDamaged, "extra bytes"},
		"aborted":     {aborted.Bytes(), ErrTruncated, "group 1 has no leader"},
	} {
		_, _, err := Open(bytes.NewReader(c.file), f.key, f.header.Origin, nil)
		expectRefusal(t, name, err, c.want)
		if !strings.Contains(fmt.Sprint(err), c.text) {
			t.Errorf("%s: %v lacks %q", name, err, c.text)
		}
	}
	_, _, err := Open(bytes.NewReader(good), f.key, Origin{}, nil)
	expectRefusal(t, "no origin", err, ErrOtherCluster)
	failure := errors.New("input/output error")
	_, err = Verify(io.MultiReader(bytes.NewReader(good[:len(good)-200]), iotest.ErrReader(failure)), VerifyOptions{Key: f.key})
	expectRefusal(t, "a read error", err, nil)
	if !errors.Is(err, failure) {
		t.Errorf("a read error became %v", err)
	}
}

func TestAWriterNeverSignsAnInvalidFile(t *testing.T) {
	f := newFixture()
	for name, misuse := range map[string]func(*Writer) error{
		"a row before a group": func(w *Writer) error { return w.Row([]byte("a"), nil) },
		"a skipped group":      func(w *Writer) error { return w.BeginGroup(Snapshot{Group: 2}) },
		"an early Close":       func(w *Writer) error { return w.Close() },
		"a repeated key": func(w *Writer) error {
			return errors.Join(w.BeginGroup(Snapshot{Group: 1}), w.Row([]byte("a"), nil), w.Row([]byte("a"), nil))
		},
		"a large row": func(w *Writer) error {
			return errors.Join(w.BeginGroup(Snapshot{Group: 1}), w.Row([]byte("a"), make([]byte, MaxRowBytes)))
		},
	} {
		w := must(NewWriter(io.Discard, f.header, sampleKeys, f.key.Public(), f.ca))
		err := misuse(w)
		for _, g := range w.todo {
			_ = w.BeginGroup(Snapshot{Group: g})
		}
		if err == nil || w.Close() == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	if _, err := NewWriter(io.Discard, f.header, sampleKeys, f.key.Public(), newFixture().ca); err == nil {
		t.Error("the key of another CA was accepted")
	}
}

func TestMemoryDoesNotGrowWithTheFile(t *testing.T) {
	f := newFixture()
	f.header.Groups = []ident.Group{0}
	pr, pw := io.Pipe()
	const rows, rowBytes = 16 << 10, 4 << 10
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, grown := live(), make(chan int64, 1)
	go func() {
		w := must(NewWriter(pw, f.header, sampleKeys, f.key.Public(), f.ca))
		err, value := w.BeginGroup(Snapshot{}), make([]byte, rowBytes)
		for i := range uint32(rows) {
			err = errors.Join(err, w.Row(binary.BigEndian.AppendUint32(nil, i), value))
		}
		grown <- live() - before
		pw.CloseWithError(errors.Join(err, w.Close()))
	}()
	if s, err := Verify(pr, VerifyOptions{Key: f.key}); err != nil || s.Snapshots[0].Rows != rows {
		t.Fatal(s, err)
	}
	if n := <-grown; n > rows*rowBytes/16 {
		t.Errorf("%d bytes are live after %d bytes of rows", n, rows*rowBytes)
	}
}

func TestKeyFiles(t *testing.T) {
	f, classic := newFixture(), must(age.GenerateX25519Identity()) //nolint:staticcheck // such keys must keep working
	for name, c := range map[string]struct {
		text, public string
		secret       bool
	}{
		"secret":            {f.file, f.key.Public().String(), true},
		"edited on Windows": {"\ufeff" + strings.ReplaceAll(f.file, "\n", " \r\n"), f.key.Public().String(), true},
		"public":            {f.key.Public().String() + "\n", f.key.Public().String(), false},
		"from age-keygen":   {"# created\n" + classic.String() + "\n", classic.Recipient().String(), true},
		"empty":             {},
		"two keys":          {text: f.file + f.file},
		"cut":               {text: f.file[:len(f.file)-3]},
	} {
		path := filepath.Join(t.TempDir(), "key")
		must(0, os.WriteFile(path, []byte(c.text), 0o600))
		key, public, err := ReadKeyFile(path)
		if (err == nil) != (c.public != "") || (key != nil) != c.secret || (err == nil && public.String() != c.public) {
			t.Errorf("%s: %v, %v", name, key, err)
		}
		if _, err := ReadKey(path); (err == nil) != c.secret || strings.Contains(fmt.Sprintf("%v %#v", err, key), "AGE-SECRET") {
			t.Errorf("%s as a secret key: %v", name, err)
		}
	}
	if _, err := ParsePublicKey(classic.String()); err == nil {
		t.Error("a secret key was accepted as a public one")
	}
}

func FuzzFile(f *testing.F) {
	golden, key := must(os.ReadFile("testdata/v1.backup")), must(ReadKey("testdata/v1.key"))
	origin := must(Verify(bytes.NewReader(golden), VerifyOptions{})).Header.Origin
	f.Add(golden)
	f.Fuzz(func(t *testing.T, file []byte) {
		if _, _, err := Open(bytes.NewReader(file), key, origin, nil); err == nil {
			expectContent(t, file, key, origin, sample())
		}
	})
}

// FuzzContent reaches the records, which the checksums and the encryption shield from FuzzFile.
func FuzzContent(f *testing.F) {
	golden, key := must(os.ReadFile("testdata/v1.backup")), must(ReadKey("testdata/v1.key"))
	f.Add(must(io.ReadAll(must(age.Decrypt(must(newFrameReader(bytes.NewReader(golden), nil, nil)), key.identity)))))
	fix := newFixture()
	f.Fuzz(func(t *testing.T, content []byte) {
		r := &Reader{frames: &frameReader{}, todo: []ident.Group{1, 2, 0}}
		var groups []group
		err := r.start(bytes.NewReader(content))
		if err == nil {
			groups, err = readAll(r)
		}
		if err != nil {
			expectRefusal(t, "content", err, ErrDamaged)
			return
		}
		expectContent(t, fix.write(t, groups), fix.key, fix.header.Origin, groups)
	})
}

func FuzzKeyFile(f *testing.F) {
	f.Add(string(must(os.ReadFile("testdata/v1.key"))))
	f.Add(must(age.GenerateX25519Identity()).Recipient().String()) //nolint:staticcheck // such keys must keep working
	f.Fuzz(func(t *testing.T, text string) {
		if _, public, err := parseKeyFile(text); err == nil && must(ParsePublicKey(public.String())).ID() != public.ID() {
			t.Error("the public key does not read back")
		}
	})
}
