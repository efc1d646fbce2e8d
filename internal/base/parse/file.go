package parse

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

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
	name := strings.TrimRight(text, "/")
	if last, _ := utf8.DecodeLastRuneInString(name); name == "" || (name != text && Trim(string(last)) == "") {
		name += "/" // without it, a second reading would trim "a /" to "a"
	}
	return name, nil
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
	defer func() { _ = f.Close() }() // no data is written
	text, err := Text(f)
	if _, named := errors.AsType[*fs.PathError](err); err != nil && !named {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return text, err
}

// JSONFile decodes the first JSON value in the named text file into v. Its errors name the file and never quote its content.
func JSONFile[T any](name string, v *T) error {
	text, err := TextFile(name)
	if err != nil {
		return err
	}
	err = json.NewDecoder(bytes.NewReader(text)).Decode(v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		line := 1 + bytes.Count(text[:min(max(int(syntax.Offset)-1, 0), len(text))], []byte("\n"))
		return fmt.Errorf("%s: invalid JSON on line %d; check for comments, stray commas, curly quotes and non-breaking spaces", name, line)
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if wrong.Field == "" {
			return fmt.Errorf("%s: the file must contain a JSON object", name)
		}
		return fmt.Errorf("%s: %s must be of type %s", name, wrong.Field, wrong.Type.Kind())
	}
	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%s: the file is empty", name)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%s: the JSON is incomplete; the file may be truncated", name)
	case err != nil:
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// Text reads at most 4 MiB of UTF-8 or UTF-16 and returns UTF-8 with LF line endings and no byte order marks.
// UTF-16 needs a byte order mark. The text may be a secret, so no character is ever replaced: invalid UTF-8 is returned as
// it is, and invalid UTF-16 is an error.
func Text(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxTextBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > maxTextBytes {
		return nil, fmt.Errorf("the file is larger than %s; check that it is the right file", FormatSize(maxTextBytes))
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	text = bytes.TrimRight(text, "\x00") // some tools end PEM files like C strings
	replaced := bytes.Count(text, []byte("\ufffd")) > bytes.Count(raw, []byte("\ufffd"))
	if err != nil || replaced || bytes.IndexByte(text, 0) >= 0 {
		return nil, errors.New("the file is not UTF-8 text, or UTF-16 with a byte order mark; save it as UTF-8")
	}
	// Concatenated files, such as a certificate chain, can have a byte order mark at the start of any line.
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
	return []byte(strings.ReplaceAll(lines, "\n\ufeff", "\n")), nil
}

// TrimBOM removes the UTF-8 byte order mark with which some editors start a file. It is for documents that are signed or
// stored as they are, which must not be converted as Text does.
func TrimBOM[T string | []byte](document T) T {
	const mark = "\ufeff"
	if len(document) >= len(mark) && string(document[:len(mark)]) == mark {
		return document[len(mark):]
	}
	return document
}

// PEMFile is TextFile without indentation, because encoding/pem silently skips an indented block.
func PEMFile(path string) ([]byte, error) {
	text, err := TextFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the PEM file: %w", err)
	}
	var pem []byte
	for line := range strings.Lines(string(text)) {
		pem = append(pem, Trim(line)+"\n"...)
	}
	return pem, nil
}
