package s3

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxXMLToken bounds a tag with its attributes, a text or a comment, in bytes. A stored CORS
// document can have a text of almost this length.
const maxXMLToken = MaxConfigXML

// xmlSource feeds a document to encoding/xml as UTF-8. The decoder collects a whole token before it
// returns, so only its source can stop it inside one that is too long.
type xmlSource struct {
	in         *bufio.Reader // UTF-8
	tokenBytes int           // read for the current token
	settled    bool          // a byte order mark or a declaration has chosen the encoding
}

// newXMLSource detects UTF-16 from the first bytes, as in appendix F of XML 1.0.
func newXMLSource(r io.Reader) (*xmlSource, error) {
	s := &xmlSource{in: bufio.NewReader(r), settled: true}
	start, err := s.in.Peek(2)
	switch string(start) {
	case "\xff\xfe", "<\x00":
		s.decode(newStrictUTF16(unicode.LittleEndian))
	case "\xfe\xff", "\x00<":
		s.decode(newStrictUTF16(unicode.BigEndian))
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
func (s *xmlSource) declare(name string, _ io.Reader) (io.Reader, error) {
	switch withoutSeparators(strings.ToLower(name)) {
	case "utf8", "usascii", "ascii":
	case "utf16", "utf16le", "utf16be": // the first bytes decide: .NET declares it for text that is then sent as UTF-8
	case "iso88591", "latin1":
		if !s.settled {
			s.decode(charmap.ISO8859_1.NewDecoder())
		}
	default:
		return nil, errors.New("use UTF-8, UTF-16, ISO-8859-1 or US-ASCII")
	}
	s.settled = true
	return s, nil
}

// decode passes the rest of the document through a decoder.
func (s *xmlSource) decode(t transform.Transformer) {
	s.in = bufio.NewReader(transform.NewReader(s.in, t))
}

// ReadByte implements io.ByteReader, which keeps the decoder from reading ahead.
func (s *xmlSource) ReadByte() (byte, error) {
	s.tokenBytes++
	if s.tokenBytes > maxXMLToken {
		return 0, fmt.Errorf("a tag, text or comment is longer than the limit of %d bytes", maxXMLToken)
	}
	return s.in.ReadByte()
}

func (s *xmlSource) Read(p []byte) (n int, err error) {
	for n = range p {
		if p[n], err = s.ReadByte(); err != nil {
			return n, err
		}
	}
	return len(p), nil
}

// strictUTF16 refuses half a surrogate pair. The library's decoder replaces it with U+FFFD, which
// would name another key. A text is therefore valid only as far as encoding it again gives the input.
type strictUTF16 struct {
	*encoding.Decoder
	encoder *encoding.Encoder
}

func newStrictUTF16(order unicode.Endianness) strictUTF16 {
	e := unicode.UTF16(order, unicode.IgnoreBOM)
	return strictUTF16{e.NewDecoder(), e.NewEncoder()}
}

// Transform implements transform.Transformer. It returns the text before an error, so that the
// error has the right line and column.
func (t strictUTF16) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = t.Decoder.Transform(dst, src, atEOF)
	again, _ := t.encoder.Bytes(dst[:nDst]) // a failure shows as a difference
	for i := 0; i < nSrc; i += 2 {
		if i+2 > min(nSrc, len(again)) || again[i] != src[i] || again[i+1] != src[i+1] {
			nDst, nSrc, _ = t.Decoder.Transform(dst, src[:i], false)
			return nDst, nSrc, errors.New("invalid UTF-16")
		}
	}
	return nDst, nSrc, err
}
