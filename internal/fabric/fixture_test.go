package fabric

import (
	"context"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/tools/txtar"

	"objstore/internal/config"
)

// fixture is one host of testdata (testdata/README.md).
type fixture struct {
	mu      sync.RWMutex // over files, errs and said: agents read while a test changes them
	about   string
	files   fstest.MapFS
	errs    map[string]syscall.Errno
	said    map[string]string // "IFACE WORD" or "IFACE stat NAME" to the rest of the line
	expect  []string          // "CHECK VERDICT"
	opt     Options
	environ []string // objstore's settings
	golden  string
	archive *txtar.Archive
	name    string
}

func loadFixture(t testing.TB, name string) *fixture {
	t.Helper()
	f := &fixture{files: fstest.MapFS{}, errs: map[string]syscall.Errno{}, said: map[string]string{}, opt: DefaultOptions(), name: name}
	if err := f.load(name); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return f
}

func (f *fixture) load(name string) error {
	a, err := txtar.ParseFile(name)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(a.Comment)) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		switch words[0] {
		case "base":
			if err := f.load(filepath.Join("testdata", "base", words[1]+".txtar")); err != nil {
				return err
			}
		case "expect":
			f.expect = append(f.expect, words[1]+" "+words[2])
		case "env":
			f.environ = append(f.environ, words[1:]...)
		case "options":
			if err := f.options(words[1:]); err != nil {
				return err
			}
		default:
			f.about += line
		}
	}
	for _, file := range a.Files {
		switch file.Name {
		case "tree":
			err = f.tree(string(file.Data))
		case "kernel":
			err = f.kernel(string(file.Data))
		case "golden":
			f.golden = string(file.Data)
		default:
			err = fmt.Errorf("section %q, expected tree, kernel or golden", file.Name)
		}
		if err != nil {
			return err
		}
	}
	if f.archive = a; len(a.Files) == 0 || a.Files[len(a.Files)-1].Name != "golden" {
		f.golden = "" // that of the base is not this one's
	}
	return nil
}

func (f *fixture) options(words []string) (err error) {
	for _, w := range words {
		k, v, _ := strings.Cut(w, "=")
		switch k {
		case "priority":
			f.opt.Priority, err = strconv.Atoi(v)
		case "dscp":
			f.opt.DSCP, err = strconv.Atoi(v)
		case "pool":
			f.opt.Pool, err = strconv.ParseInt(v, 10, 64)
		case "devices":
			f.opt.Devices = strings.Split(v, ",")
		case "accept":
			f.opt.Accept = strings.Split(v, ",")
		default:
			err = fmt.Errorf("option %q", w)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func errno(name string) syscall.Errno {
	for e := syscall.Errno(1); e < 200; e++ {
		if known := map[string]syscall.Errno{"EACCES": syscall.EACCES, "EPERM": syscall.EPERM, "EINVAL": syscall.EINVAL,
			"EOPNOTSUPP": syscall.EOPNOTSUPP, "ENODEV": syscall.ENODEV, "EIO": syscall.EIO, "EAGAIN": syscall.EAGAIN}[name]; known == e {
			return e
		}
	}
	panic("no errno " + name)
}

func (f *fixture) tree(text string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir := ""
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		words := strings.SplitN(line, " ", 3)
		if words[0] == "cd" && len(words) == 2 {
			dir = words[1]
			continue
		}
		name := dir + strings.ReplaceAll(words[0], `\s`, " ")
		if strings.HasPrefix(words[0], "/") {
			name = words[0][1:]
		}
		if len(words) < 2 {
			return fmt.Errorf("line %q", line)
		}
		f.remove(name, words[1] == "x")
		rest := ""
		if len(words) == 3 {
			rest = words[2]
		}
		switch words[1] {
		case "x":
		case "=":
			f.files[name] = &fstest.MapFile{Data: []byte(strings.NewReplacer(`\n`, "\n", `\0`, "\x00").Replace(rest) + "\n")}
		case "->":
			f.files[name] = &fstest.MapFile{Data: []byte(rest), Mode: fs.ModeSymlink | 0o777}
		case "!":
			f.files[name] = &fstest.MapFile{}
			f.errs[name] = errno(rest)
		case "%":
			b, err := binaryFile(rest)
			if err != nil {
				return err
			}
			f.files[name] = &fstest.MapFile{Data: b}
		default:
			return fmt.Errorf("line %q", line)
		}
	}
	return nil
}

func (f *fixture) remove(name string, below bool) {
	delete(f.files, name)
	delete(f.errs, name)
	for n := range f.files {
		if below && strings.HasPrefix(n, name+"/") {
			delete(f.files, n)
			delete(f.errs, n)
		}
	}
}

// binaryFile makes "4096 34:60 60:1000".
func binaryFile(text string) ([]byte, error) {
	words := strings.Fields(text)
	size, err := strconv.Atoi(words[0])
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	for _, w := range words[1:] {
		at, digits, _ := strings.Cut(w, ":")
		offset, err := strconv.ParseInt(at, 16, 32)
		if err != nil {
			return nil, err
		}
		bytes, err := hex.DecodeString(digits)
		if err != nil {
			return nil, err
		}
		copy(b[offset:], bytes)
	}
	return b, nil
}

func (f *fixture) kernel(text string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for line := range strings.Lines(text) {
		iface, rest, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok {
			return fmt.Errorf("line %q", line)
		}
		word, rest, _ := strings.Cut(rest, " ")
		key := iface + " " + word
		if word == "x" {
			for k := range f.said {
				if strings.HasPrefix(k, iface+" ") {
					delete(f.said, k)
				}
			}
			continue
		}
		if word == "stat" || word == "flag" {
			name, value, _ := strings.Cut(rest, " ")
			key, rest = key+" "+name, value
		}
		f.said[key] = rest
	}
	return nil
}

// system is the machine that the fixture describes.
func (f *fixture) system() System {
	s := System{Root: NewRoot(faultFS{f}), Kernel: fakeKernel{f}, LLDP: fakeKernel{f}, Name: "host1",
		Now: func() time.Time { return time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC) }}
	s.Addresses = f.addresses
	settings, err := config.Load(f.environ)
	if err != nil {
		panic(err)
	}
	s.Settings = SettingsOf(settings)
	for n := range f.files {
		if strings.HasPrefix(n, "active_mtu/") {
			s.Verbs = fakeVerbs{s.Root}
		}
	}
	return s
}

// addresses returns what the "addr" lines say.
func (f *fixture) addresses() ([]Address, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var all []Address
	for _, key := range slices.Sorted(maps.Keys(f.said)) {
		if iface, ok := strings.CutSuffix(key, " addr"); ok {
			all = append(all, Address{iface, netip.MustParsePrefix(f.said[key])})
		}
	}
	return all, nil
}

type fakeVerbs struct{ root Root }

func (v fakeVerbs) ActiveMTU(device string, _ int) (int, error) {
	r := v.root.Int("active_mtu/" + device)
	if !r.OK() {
		return 0, fmt.Errorf("%s", r.Reason())
	}
	return int(r.Value), nil
}

// faultFS is the fixture's tree; opening some files fails.
type faultFS struct{ f *fixture }

func (t faultFS) Open(name string) (fs.File, error) {
	t.f.mu.RLock()
	defer t.f.mu.RUnlock()
	for _, n := range []string{name, t.resolve(name)} {
		if e := t.f.errs[n]; e != 0 {
			return nil, &fs.PathError{Op: "open", Path: name, Err: e}
		}
	}
	return t.f.files.Open(name)
}

func (t faultFS) ReadLink(name string) (string, error) {
	t.f.mu.RLock()
	defer t.f.mu.RUnlock()
	return t.f.files.ReadLink(name)
}

func (t faultFS) Lstat(name string) (fs.FileInfo, error) {
	t.f.mu.RLock()
	defer t.f.mu.RUnlock()
	return t.f.files.Lstat(name)
}

// resolve follows the links on the way to a name.
func (t faultFS) resolve(name string) string {
	at := ""
	for _, p := range strings.Split(name, "/") {
		at = path.Join(at, p)
		if m := t.f.files[at]; m != nil && m.Mode&fs.ModeSymlink != 0 {
			at = path.Join(path.Dir(at), string(m.Data))
		}
	}
	return at
}

// golden compares text with a fixture's golden section, or writes it.
func (f *fixture) compare(t *testing.T, got string) {
	t.Helper()
	if got == f.golden {
		return
	}
	if !*update {
		t.Errorf("%s differs (-update writes it):\n--- want\n%s\n--- got\n%s", f.name, f.golden, got)
		return
	}
	a := *f.archive
	a.Files = nil
	for _, file := range f.archive.Files {
		if file.Name != "golden" {
			a.Files = append(a.Files, file)
		}
	}
	a.Files = append(a.Files, txtar.File{Name: "golden", Data: []byte(got)})
	if err := os.WriteFile(f.name, txtar.Format(&a), 0o644); err != nil {
		t.Fatal(err)
	}
}

func (f *fixture) host(ctx context.Context) *Host { return f.system().ReadHost(ctx, 0) }
