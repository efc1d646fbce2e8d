package parse

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const maxTextBytes = 4 << 20

// Path reads a path on this machine and removes trailing slashes. It removes surrounding whitespace only if no file has
// that exact name.
func Path(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if trimmed := Trim(text); trimmed != text {
		if _, err := os.Lstat(text); errors.Is(err, fs.ErrNotExist) {
			if trimmed == "" {
				return "", fmt.Errorf("invalid path %q: it contains only whitespace", text)
			}
			text = trimmed
		}
	}
	return cmp.Or(strings.TrimRight(text, "/"), "/"), nil
}

// RemotePath reads an absolute path on another machine and returns it cleaned.
func RemotePath(text string) (string, error) {
	p := Trim(text)
	if !path.IsAbs(p) {
		return "", fmt.Errorf("invalid path %q: use an absolute path on the node, such as /mnt/d1", text)
	}
	if slices.Contains(strings.Split(p, "/"), "..") {
		return "", fmt.Errorf(`invalid path %q: ".." depends on the node's symbolic links; write the path without it`, text)
	}
	return path.Clean(p), nil
}

// TextFile reads the named file with Text. Its errors name the file.
func TextFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := Text(f)
	if _, named := errors.AsType[*fs.PathError](err); err != nil && !named {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return text, err
}

// Text reads at most 4 MiB of UTF-8 or UTF-16 and returns UTF-8 with LF line endings and no byte order marks.
// UTF-16 without a byte order mark must start with an ASCII character.
func Text(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxTextBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > maxTextBytes {
		return nil, fmt.Errorf("the file is larger than %s; check that it is the right file", FormatSize(maxTextBytes))
	}
	unmarked := encoding.Nop
	if len(raw) >= 2 && raw[0] == 0 {
		unmarked = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	} else if len(raw) >= 2 && raw[1] == 0 {
		unmarked = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(unmarked.NewDecoder()), raw)
	text = bytes.TrimRight(text, "\x00") // some tools end PEM files like C strings
	if err != nil || bytes.IndexByte(text, 0) >= 0 {
		return nil, errors.New("the file is not UTF-8 or UTF-16 text; save it as UTF-8")
	}
	// Concatenated files, such as a certificate chain, can have a byte order mark at the start of any line.
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
	return []byte(strings.ReplaceAll(lines, "\n\ufeff", "\n")), nil
}
