package s3

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// maxXMLToken bounds a tag with its attributes, a text or a comment, in bytes. A stored CORS
// document can have a text of almost this length.
const maxXMLToken = MaxConfigXML

// xmlSource feeds a document to encoding/xml as UTF-8. The decoder collects a whole token before it
// returns, so only its source can stop it inside one that is too long.
type xmlSource struct {
	in         *bufio.Reader
	tokenBytes int // read for the current token

	decode  func() (rune, error) // nil for UTF-8
	settled bool                 // a byte order mark or a declaration has chosen the encoding
	pending []byte               // the rest of a decoded character
	buffer  [utf8.UTFMax]byte
}

// newXMLSource detects UTF-16 from the first bytes, as in appendix F of XML 1.0.
func newXMLSource(r io.Reader) (*xmlSource, error) {
	s := &xmlSource{in: bufio.NewReader(r), settled: true}
	start, err := s.in.Peek(2)
	switch string(start) {
	case "\xff\xfe", "<\x00":
		s.decode = func() (rune, error) { return s.readUTF16(binary.LittleEndian) }
	case "\xfe\xff", "\x00<":
		s.decode = func() (rune, error) { return s.readUTF16(binary.BigEndian) }
	case "\xef\xbb": // the byte order mark of UTF-8
	default:
		s.settled = false
	}
	if err == io.EOF {
		err = nil
	}
	return s, err
}

// declare is the decoder's CharsetReader.
func (s *xmlSource) declare(encoding string, _ io.Reader) (io.Reader, error) {
	switch withoutSeparators(strings.ToLower(encoding)) {
	case "utf8", "usascii", "ascii":
	case "utf16", "utf16le", "utf16be": // the first bytes decide: .NET declares it for text that is then sent as UTF-8
	case "iso88591", "latin1":
		if !s.settled {
			s.decode = s.readLatin1
		}
	default:
		return nil, errors.New("use UTF-8, UTF-16, ISO-8859-1 or US-ASCII")
	}
	s.settled = true
	return s, nil
}

func (s *xmlSource) readLatin1() (rune, error) {
	b, err := s.in.ReadByte()
	return rune(b), err
}

// readUTF16 refuses half a surrogate pair. x/text would replace it, and so name another key.
func (s *xmlSource) readUTF16(order binary.ByteOrder) (rune, error) {
	unit := func() (rune, error) {
		_, err := io.ReadFull(s.in, s.buffer[:2])
		return rune(order.Uint16(s.buffer[:2])), err
	}
	first, err := unit()
	if err != nil || !utf16.IsSurrogate(first) {
		return first, err
	}
	second, err := unit()
	r := utf16.DecodeRune(first, second)
	if errors.Is(err, io.EOF) || (err == nil && r == utf8.RuneError) {
		err = errors.New("invalid UTF-16")
	}
	return r, err
}

// ReadByte implements io.ByteReader, which keeps the decoder from reading ahead.
func (s *xmlSource) ReadByte() (byte, error) {
	s.tokenBytes++
	if s.tokenBytes > maxXMLToken {
		return 0, fmt.Errorf("a tag, text or comment is longer than the limit of %d bytes", maxXMLToken)
	}
	if s.decode == nil {
		return s.in.ReadByte()
	}
	if len(s.pending) == 0 {
		r, err := s.decode()
		if err != nil {
			return 0, err
		}
		s.pending = utf8.AppendRune(s.buffer[:0], r)
	}
	b := s.pending[0]
	s.pending = s.pending[1:]
	return b, nil
}

func (s *xmlSource) Read(p []byte) (n int, err error) {
	for n = range p {
		if p[n], err = s.ReadByte(); err != nil {
			return n, err
		}
	}
	return len(p), nil
}
