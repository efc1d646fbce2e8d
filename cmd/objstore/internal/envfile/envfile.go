// Package envfile reads the service's environment file, so that commands on a node see what the service sees.
//
// The syntax is that of EnvironmentFile= in systemd.exec(5). Where a shell would read a line differently, as it does with a
// comment after a value, this package follows systemd.
package envfile

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	// Default is where the packages install the file.
	Default = "/etc/objstore/objstore.env"

	maxBytes = 1 << 20
	blanks   = " \t"
	newlines = "\r\n"
)

var validName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// File is the variables of an environment file.
type File struct {
	values   map[string]string
	lines    map[string]int    // where each value is assigned
	raw      map[string]string // each value as it is written
	mistakes []string
}

// Read reads the file at path.
func Read(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing is written
	text, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxBytes {
		return nil, fmt.Errorf("%s is larger than 1 MiB, so it is not an environment file", path)
	}
	return parse(string(text)), nil
}

// Get returns a variable's value, or "".
func (f *File) Get(name string) string { return f.values[name] }

// Environ returns the variables as NAME=VALUE, sorted.
func (f *File) Environ() []string {
	var list []string
	for name, value := range f.values {
		list = append(list, name+"="+value)
	}
	slices.Sort(list)
	return list
}

// Dirs returns the data folders in OBJSTORE_DIRS.
func (f *File) Dirs() []string { return Words(f.Get("OBJSTORE_DIRS")) }

// Flags returns the arguments in OBJSTORE_FLAGS.
func (f *File) Flags() []string { return Words(f.Get("OBJSTORE_FLAGS")) }

// Flag returns the last value that the arguments give to a flag such as "--s3", or "".
func Flag(arguments []string, name string) (value string) {
	for i, argument := range arguments {
		if after, ok := strings.CutPrefix(argument, name+"="); ok {
			value = after
		} else if argument == name && i+1 < len(arguments) {
			value = arguments[i+1]
		}
	}
	return value
}

// parse skips what is no assignment to a valid name. The last assignment wins.
func parse(text string) *File {
	f := &File{values: map[string]string{}, lines: map[string]int{}, raw: map[string]string{}}
	line := 1
	for {
		statement := strings.TrimLeft(text, blanks+newlines)
		if statement == "" {
			return f
		}
		line += strings.Count(text[:len(text)-len(statement)], "\n")
		text = f.parseStatement(line, statement)
		line += strings.Count(statement[:len(statement)-len(text)], "\n")
	}
}

// parseStatement reads the comment or assignment at the start of text.
func (f *File) parseStatement(line int, text string) (rest string) {
	stop := "=" + newlines
	if strings.HasPrefix(text, "#") || strings.HasPrefix(text, ";") {
		stop = newlines
	}
	end := strings.IndexAny(text, stop)
	if end < 0 {
		end = len(text)
	}
	if !strings.HasPrefix(text[end:], "=") {
		f.checkSkipped(line, text)
		return text[end:]
	}
	name := strings.TrimRight(text[:end], blanks)
	value, rest := cutValue(text[end+1:])
	if !validName.MatchString(name) {
		f.checkSkipped(line, text)
		return rest
	}
	f.checkAssignment(line, name, value, text[end:len(text)-len(rest)])
	f.values[name] = value
	f.lines[name] = line
	f.raw[name] = strings.Trim(text[end+1:len(text)-len(rest)], blanks)
	return rest
}

// cutValue reads any number of quoted strings, and then the rest of the line.
func cutValue(text string) (value, rest string) {
	var b strings.Builder
	for {
		text = strings.TrimLeft(text, blanks)
		var part string
		switch {
		case strings.HasPrefix(text, "'"):
			part, text, _ = strings.Cut(text[1:], "'")
		case strings.HasPrefix(text, `"`):
			part, text = cutDoubleQuoted(text[1:])
		default:
			part, text = cutUnquoted(text)
			return b.String() + part, text
		}
		b.WriteString(part)
	}
}

func cutDoubleQuoted(text string) (value, rest string) {
	var b []byte
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '"':
			return string(b), text[i+1:]
		case text[i] != '\\' || i+1 == len(text):
			b = append(b, text[i])
		case text[i+1] == '\n':
			i++
		case strings.IndexByte("\"\\`$", text[i+1]) >= 0:
			i++
			b = append(b, text[i])
		default:
			b = append(b, '\\')
		}
	}
	return string(b), ""
}

// cutUnquoted drops trailing blanks, unless they are escaped.
func cutUnquoted(text string) (value, rest string) {
	var b []byte
	length := 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case strings.IndexByte(newlines, c) >= 0:
			return string(b[:length]), text[i:]
		case c == '\\':
			i++
			if i < len(text) && strings.IndexByte(newlines, text[i]) < 0 {
				b = append(b, text[i])
			}
		default:
			b = append(b, c)
		}
		if strings.IndexByte(blanks, c) < 0 {
			length = len(b)
		}
	}
	return string(b[:length]), ""
}

// Words splits a value as systemd splits $NAME in a command line: at white space that is neither quoted nor escaped.
func Words(value string) []string {
	var words []string
	var word []byte
	var quote byte
	inWord := false
	for i := 0; i < len(value); i++ {
		c := value[i]
		switch {
		case c == '\\':
			i++
			if i < len(value) {
				word = append(word, value[i])
			}
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && strings.IndexByte(blanks+newlines, c) >= 0:
			if inWord {
				words = append(words, string(word))
			}
			word, inWord = nil, false
			continue
		default:
			word = append(word, c)
		}
		inWord = true
	}
	if inWord {
		words = append(words, string(word))
	}
	return words
}
