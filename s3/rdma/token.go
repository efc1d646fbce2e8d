package rdma

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"objstore/internal/ident"
)

// Lengths of tokens in bytes.
const (
	dcLen     = 81       // addr16:size8:rkey8:lid4:dctn6:flag1:gid32
	suffixLen = 34       // :addr16:size16, which older clients append
	rcPrefix  = "objrc1" // objrc1:node8:conn32:addr16:size8:rkey8
	rcLen     = 6 + 1 + 8 + 1 + 32 + 1 + 16 + 1 + 8 + 1 + 8
	maxToken  = 512 // what is longer is no token of anybody's
)

// Kind says how a token's memory is reached.
type Kind uint8

// The kinds.
const (
	DC Kind = iota + 1 // through a DC target of the client's (NVIDIA cuObject, CUOBJ_PROTO_RDMA_DC_V1)
	RC                 // through a connection that the client made beforehand
)

// Token names a window of a client's registered memory. It carries no direction: the HTTP method does.
type Token struct {
	Kind Kind
	Addr uint64 // of the transfer's first byte; with a suffix, the suffix's
	Size uint32 // bytes from Addr on that may be touched
	RKey uint32

	LID uint16   // DC: local identifier on InfiniBand, 0 on RoCE
	DCT uint32   // DC: number of the client's DC target, 24 bits
	GRH bool     // DC: GID is meant
	GID [16]byte // DC: in network order; ::ffff:a.b.c.d on RoCE v2 over IPv4

	Node ident.Node // RC: the node that has the connection
	Conn ident.ID   // RC: the connection
}

// errForeign says that a token belongs to a protocol that is not spoken here.
var errForeign = errors.New("the token belongs to a protocol that is not spoken here")

// ParseToken reads a token as it stands in x-amz-rdma-token. It accepts what clients are known to send: the 81 bytes of
// the descriptor; with a window of its own appended, which must lie inside the descriptor's; with a semicolon at the
// end; upper-case digits. The error of a token of a foreign protocol satisfies IsForeign.
func ParseToken(s string) (Token, error) {
	s = strings.TrimSuffix(s, ";")
	switch {
	case len(s) > maxToken:
		return Token{}, fmt.Errorf("read a token of %d bytes, expected %d", len(s), dcLen)
	case strings.HasPrefix(s, rcPrefix+":"):
		return parseRC(s)
	case len(s) == dcLen || len(s) == dcLen+suffixLen:
		t, err := parseDC(s)
		if err != nil && foreignToken(s) {
			err = errForeign
		}
		return t, err
	case foreignToken(s):
		return Token{}, errForeign
	}
	return Token{}, fmt.Errorf("read a token of %d bytes, expected %d, or %d with a window appended", len(s), dcLen, dcLen+suffixLen)
}

// IsForeign reports whether a token was refused because another protocol made it.
func IsForeign(err error) bool { return errors.Is(err, errForeign) }

func parseDC(s string) (Token, error) {
	f := fields{s: s[:dcLen]}
	t := Token{Kind: DC, Addr: f.hex("address", 16), Size: uint32(f.hex("size", 8)), RKey: uint32(f.hex("rkey", 8)), LID: uint16(f.hex("LID", 4)),
		DCT: uint32(f.hex("DC target", 6))}
	flag := f.hex("flag", 1)
	f.bytes("GID", t.GID[:])
	if f.err != nil {
		return Token{}, f.err
	}
	if flag > 1 {
		return Token{}, fmt.Errorf("flag: read %d, expected 0 or 1", flag)
	}
	t.GRH = flag == 1
	if err := t.checkWindow(); err != nil {
		return Token{}, err
	}
	if len(s) == dcLen {
		return t, nil
	}
	return t.narrow(s[dcLen:])
}

// narrow takes the window that older clients append, as an override that must lie inside the descriptor's own.
func (t Token) narrow(suffix string) (Token, error) {
	if suffix[0] != ':' {
		return Token{}, fmt.Errorf("read %.1q behind the GID, expected a colon", suffix)
	}
	f := fields{s: suffix[1:]}
	addr, size := f.hex("appended address", 16), f.hex("appended size", 16)
	if f.err != nil {
		return Token{}, f.err
	}
	if addr < t.Addr || size > uint64(t.Size) || addr-t.Addr > uint64(t.Size)-size {
		return Token{}, fmt.Errorf("appended window: read %d bytes at %#x, expected them inside the %d bytes at %#x", size, addr, t.Size, t.Addr)
	}
	t.Addr, t.Size = addr, uint32(size)
	return t, nil
}

func parseRC(s string) (Token, error) {
	if len(s) != rcLen {
		return Token{}, fmt.Errorf("read a token of %d bytes, expected %d for %s", len(s), rcLen, rcPrefix)
	}
	f := fields{s: s[len(rcPrefix)+1:]}
	t := Token{Kind: RC, Node: ident.Node(f.hex("node", 8))}
	f.bytes("connection", t.Conn[:])
	t.Addr, t.Size, t.RKey = f.hex("address", 16), uint32(f.hex("size", 8)), uint32(f.hex("rkey", 8))
	switch {
	case f.err != nil:
		return Token{}, f.err
	case t.Node == 0 || t.Conn.IsZero():
		return Token{}, errors.New("read a zero node or connection, expected those of the connect request's answer")
	}
	if err := t.checkWindow(); err != nil {
		return Token{}, err
	}
	return t, nil
}

func (t *Token) checkWindow() error {
	if t.Size > 0 && t.Addr > math.MaxUint64-uint64(t.Size-1) {
		return fmt.Errorf("window: read %d bytes at %#x, expected an end below 2^64", t.Size, t.Addr)
	}
	return nil
}

// String writes the token without a suffix, in lower case: what a client would have sent.
func (t Token) String() string {
	if t.Kind == RC {
		return fmt.Sprintf("%s:%08x:%s:%016x:%08x:%08x", rcPrefix, uint32(t.Node), t.Conn, t.Addr, t.Size, t.RKey)
	}
	flag := 0
	if t.GRH {
		flag = 1
	}
	return fmt.Sprintf("%016x:%08x:%08x:%04x:%06x:%d:%x", t.Addr, t.Size, t.RKey, t.LID, t.DCT, flag, t.GID)
}

// fields reads fixed-width hexadecimal fields between colons and remembers the first error.
type fields struct {
	s   string
	err error
}

func (f *fields) next(name string, width int) string {
	if f.err != nil {
		return ""
	}
	v, rest, more := strings.Cut(f.s, ":")
	if len(v) != width {
		f.err = fmt.Errorf("%s: read %d characters, expected %d hexadecimal digits", name, len(v), width)
		return ""
	}
	for i := range len(v) {
		if c := v[i] | 0x20; (v[i] < '0' || v[i] > '9') && (c < 'a' || c > 'f') {
			f.err = fmt.Errorf("%s: read %q, expected hexadecimal digits", name, v)
			return ""
		}
	}
	if f.s = rest; !more {
		f.s = "\x00" // nothing further parses
	}
	return v
}

func (f *fields) hex(name string, width int) uint64 {
	v := f.next(name, width)
	if f.err != nil {
		return 0
	}
	n, err := strconv.ParseUint(v, 16, 64)
	if err != nil {
		f.err = fmt.Errorf("%s: %w", name, err)
	}
	return n
}

func (f *fields) bytes(name string, into []byte) {
	if v := f.next(name, 2*len(into)); f.err == nil {
		_, f.err = hex.Decode(into, []byte(v))
	}
}
