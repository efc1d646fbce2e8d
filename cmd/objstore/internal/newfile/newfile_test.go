package newfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestAFileAppearsWholeAndReplacesOnlyWhenAsked(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	write := func(text string, result func() error) func(io.Writer) error {
		return func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return errors.Join(err, result())
		}
	}
	ok, failure := func() error { return nil }, errors.New("failed")
	expect := func(what string, err, wantErr error, want string) {
		t.Helper()
		got, _ := os.ReadFile(path)
		entries, _ := os.ReadDir(dir)
		if !errors.Is(err, wantErr) || string(got) != want || len(entries) != min(len(want), 1) {
			t.Fatalf("%s: %v; the file has %q among %v", what, err, got, entries)
		}
	}
	expect("a failure", Write(path, false, write("half", func() error { return failure })), failure, "")
	expect("a race", Write(path, false, write("mine", func() error { return os.WriteFile(path, []byte("theirs"), 0o644) })), fs.ErrExist, "theirs")
	expect("an existing file", Write(path, false, nil), fs.ErrExist, "theirs")
	expect("a failed replacement", Write(path, true, write("half", func() error { return failure })), failure, "theirs")
	expect("a replacement", Write(path, true, write("new", ok)), nil, "new")
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info, err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(path, link); err != nil || Write(link, true, write("x", ok)) == nil {
		t.Errorf("a symbolic link was replaced: %v", err)
	}
}
