package s3

import (
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"objstore/s3/auth"
)

const (
	xmlHeader = `<?xml version="1.0" encoding="UTF-8"?>` + "\n"
	xmlNS     = ` xmlns="http://s3.amazonaws.com/doc/2006-03-01/"`
	xmlPiece  = 64 << 10     // bytes; see sendSoFar
	maxXMLBuf = 2 * xmlPiece // the largest buffer that is kept
)

var xmlBufs = sync.Pool{New: func() any { return &xmlBuf{b: make([]byte, 0, 4<<10)} }}

// xmlBuf is an XML document being written. By hand, because a page of 1,000 keys costs 0.3 ms so and 1.2 ms with
// encoding/xml (PROTOCOLS I).
type xmlBuf struct {
	b   []byte
	url bool // encoding-type=url: names are percent-encoded
	day int64
	ymd [11]byte // "2006-01-02T" of day

	begun bool // sendSoFar has sent the start of the document
}

func newXML() *xmlBuf {
	x := xmlBufs.Get().(*xmlBuf)
	x.b = append(x.b[:0], xmlHeader...)
	x.url, x.begun, x.day = false, false, -1<<62
	return x
}

func (x *xmlBuf) release() {
	if cap(x.b) <= maxXMLBuf {
		xmlBufs.Put(x)
	}
}

// sendSoFar sends what x holds, with status 200, once that is worth a write. A handler that can no longer fail calls it
// after each entry of a list, and sendXML at the end. Escaped, a page of keys can take 6 MiB.
func (q *request) sendSoFar(x *xmlBuf) {
	if len(x.b) < xmlPiece {
		return
	}
	if !x.begun {
		x.begun = true
		q.w.set("Content-Type", "application/xml")
	}
	_, _ = q.w.Write(x.b) // after an error, net/http fails all writes and closes the connection
	x.b = x.b[:0]
}

// raw appends markup.
func (x *xmlBuf) raw(s string) { x.b = append(x.b, s...) }

// elem appends an element with text, unless XML 1.0 cannot hold that text. A strict parser would refuse the
// whole answer, so a client would lose an error's code or an upload's ID for a key that it knows anyway.
func (x *xmlBuf) elem(name, text string) {
	start := len(x.b)
	x.open(name)
	if !x.text(text) || !utf8.ValidString(text) {
		x.b = x.b[:start]
		return
	}
	x.close(name)
}

// message appends an error's message, which may quote the request. What XML cannot hold becomes U+FFFD.
func (x *xmlBuf) message(text string) {
	x.elem("Message", strings.Map(func(r rune) rune {
		if forbiddenInXML(r) {
			return utf8.RuneError
		}
		return r // Map itself replaces invalid UTF-8
	}, text))
}

func forbiddenInXML(r rune) bool {
	return (r < ' ' && r != '\t' && r != '\n' && r != '\r') || r == 0xfffe || r == 0xffff
}

// opt appends an element if there is text.
func (x *xmlBuf) opt(name, text string) {
	if text != "" {
		x.elem(name, text)
	}
}

// name appends an element whose text is a key, prefix or delimiter: percent-encoded if the client asked for it.
// A listing may neither omit nor change a key. rclone needs its parser to fail before it asks for that encoding.
func (x *xmlBuf) name(name, text string) {
	x.open(name)
	x.key(text)
	x.close(name)
}

func (x *xmlBuf) key(text string) {
	if x.url {
		x.b = auth.AppendEscaped(x.b, text, true)
		return
	}
	x.text(text)
}

func (x *xmlBuf) int(name string, n int64) {
	x.open(name)
	x.b = strconv.AppendInt(x.b, n, 10)
	x.close(name)
}

func (x *xmlBuf) bool(name string, v bool) {
	x.open(name)
	x.b = strconv.AppendBool(x.b, v)
	x.close(name)
}

func (x *xmlBuf) open(name string) {
	x.b = append(x.b, '<')
	x.b = append(x.b, name...)
	x.b = append(x.b, '>')
}

func (x *xmlBuf) close(name string) {
	x.b = append(x.b, '<', '/')
	x.b = append(x.b, name...)
	x.b = append(x.b, '>')
}

// etag appends an ETag element with its quotes.
func (x *xmlBuf) etag(etag string) {
	x.raw("<ETag>&quot;")
	x.text(etag)
	x.raw("&quot;</ETag>")
}

const hexDigits = "0123456789abcdef"

// text appends escaped text. Characters that XML 1.0 cannot hold are written as references, as AWS does: a parser may
// refuse them, which is why encoding-type=url exists. It reports whether s has none of them.
func (x *xmlBuf) text(s string) (legal bool) {
	legal = true
	start := 0
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c >= ' ' && c != '&' && c != '<' && c != '>' && c != '"' && c != 0x7f && c != 0xef {
			continue
		}
		var esc string
		switch {
		case c == '&':
			esc = "&amp;"
		case c == '<':
			esc = "&lt;"
		case c == '>':
			esc = "&gt;"
		case c == '"':
			esc = "&quot;"
		case c < ' ' || c == 0x7f:
			legal = legal && !forbiddenInXML(rune(c))
		case c == 0xef && i+2 < len(s) && s[i+1] == 0xbf && (s[i+2] == 0xbe || s[i+2] == 0xbf): // U+FFFE, U+FFFF
			x.b = append(x.b, s[start:i]...)
			x.b = append(x.b, "&#xfff"...)
			x.b = append(x.b, hexDigits[s[i+2]-0xb0], ';')
			legal = false
			i += 2
			start = i + 1
			continue
		default:
			continue
		}
		x.b = append(x.b, s[start:i]...)
		if esc == "" {
			x.b = append(x.b, "&#x"...)
			x.b = strconv.AppendUint(x.b, uint64(s[i]), 16)
			x.b = append(x.b, ';')
		} else {
			x.b = append(x.b, esc...)
		}
		start = i + 1
	}
	x.b = append(x.b, s[start:]...)
	return legal
}

const dayMillis = 24 * 60 * 60 * 1000

// time appends an element with a time in ISO 8601 with milliseconds. The date is kept from one entry to the next.
func (x *xmlBuf) time(name string, ms int64) {
	day := ms / dayMillis
	if ms < 0 && ms%dayMillis != 0 {
		day--
	}
	if day != x.day {
		x.day = day
		time.UnixMilli(ms).UTC().AppendFormat(x.ymd[:0], "2006-01-02T")
	}
	rest := int(ms - day*dayMillis)
	x.open(name)
	x.b = append(x.b, x.ymd[:]...)
	x.two(rest / 3600000)
	x.b = append(x.b, ':')
	x.two(rest / 60000 % 60)
	x.b = append(x.b, ':')
	x.two(rest / 1000 % 60)
	x.b = append(x.b, '.', byte('0'+rest/100%10), byte('0'+rest/10%10), byte('0'+rest%10), 'Z')
	x.close(name)
}

func (x *xmlBuf) two(n int) { x.b = append(x.b, byte('0'+n/10), byte('0'+n%10)) }
