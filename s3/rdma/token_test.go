package rdma

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
)

// vector is the descriptor of 4 MiB at 10.0.0.2.
const vector = "00007f1234560000:00400000:01f2e973:0000:007a03:1:00000000000000000000ffff0a000002"

const rcVector = "objrc1:00000003:000102030405060708090a0b0c0d0e0f:00007f1234560000:00400000:01f2e973"

func TestTokensOfEveryKnownClientAreRead(t *testing.T) {
	dc := Token{Kind: DC, Addr: 0x7f1234560000, Size: 4 << 20, RKey: 0x01f2e973, DCT: 0x7a03, GRH: true,
		GID: [16]byte{10: 0xff, 11: 0xff, 12: 10, 15: 2}}
	half := dc
	half.Addr, half.Size = dc.Addr+1<<20, 2<<20
	ib := Token{Kind: DC, Addr: 0x1000, Size: 1, RKey: 2, LID: 0x11, DCT: 3}
	rc := Token{Kind: RC, Node: 3, Conn: [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, Addr: dc.Addr, Size: dc.Size, RKey: dc.RKey}
	for name, c := range map[string]struct {
		in   string
		want Token
	}{
		"the 81 bytes":                 {vector, dc},
		"upper case":                   {strings.ToUpper(vector), dc},
		"a semicolon at the end":       {vector + ";", dc},
		"the same window appended":     {vector + ":00007f1234560000:0000000000400000", dc},
		"a window inside appended":     {vector + ":00007f1234660000:0000000000200000", half},
		"an appended one and ;":        {vector + ":00007f1234660000:0000000000200000;", half},
		"InfiniBand routed by LID":     {"0000000000001000:00000001:00000002:0011:000003:0:00000000000000000000000000000000", ib},
		"a window up to the last byte": {"fffffffffffffffe:00000002" + vector[25:], Token{Kind: DC, Addr: 1<<64 - 2, Size: 2, RKey: dc.RKey, DCT: dc.DCT, GRH: true, GID: dc.GID}},
		"a connection's":               {rcVector, rc},
	} {
		got, err := ParseToken(c.in)
		if err != nil || got != c.want {
			t.Errorf("%s: read %+v, %v; expected %+v", name, got, err, c.want)
		}
	}
}

func TestMalformedTokensAreRefusedAndForeignOnesRecognised(t *testing.T) {
	hip := strings.Repeat("0123456789ab", 8)[:88]
	for name, c := range map[string]struct {
		in      string
		foreign bool
	}{
		"empty":                           {"", false},
		"one digit short":                 {vector[1:], false},
		"one digit long":                  {vector + "0", false},
		"no hexadecimal digit":            {"g" + vector[1:], false},
		"a sign":                          {"+" + vector[1:], false},
		"a field too wide":                {strings.Replace(vector, ":00400000:01f2e973:", ":004000000:1f2e973:", 1), false},
		"flag 2":                          {strings.Replace(vector, ":1:", ":2:", 1), false},
		"a window past 2^64":              {"ffffffffffffffff:00000002" + vector[25:], false},
		"an appended window below":        {vector + ":00007f123455ffff:0000000000000001", false},
		"an appended window past the end": {vector + ":00007f1234560001:0000000000400000", false},
		"an appended size of 2^64-1":      {vector + ":00007f1234560001:ffffffffffffffff", false},
		"an appended window of no colon":  {vector + "x00007f1234560000:0000000000400000", false},
		"two semicolons":                  {vector + ";;", false},
		"very long":                       {strings.Repeat("0", 4096), false},
		"a connection of node 0":          {strings.Replace(rcVector, "00000003", "00000000", 1), false},
		"a connection's with a suffix":    {rcVector + ":00007f1234560000:0000000000400000", false},
		"hipObject":                       {hip, true},
		"hipObject with fields":           {hip + ":1:2", true},
		"elbencho's shim":                 {"rc:000102030405060708090a0b0c0d0e0f:7f12:4096:77", true},
		"Ceph over ofi":                   {"00007f1234560000:00400000:ofi1:aa", true},
		"Ceph over uet, as long as ours":  {"00007f1234560000:00400000:uet1:" + strings.Repeat("a", 50), true},
		"base64 of a descriptor":          {base64.StdEncoding.EncodeToString([]byte(vector)), true},
		"base64 of something else":        {base64.StdEncoding.EncodeToString([]byte(strings.Repeat("x", 90))), false},
	} {
		got, err := ParseToken(c.in)
		if err == nil || IsForeign(err) != c.foreign {
			t.Errorf("%s: read %+v, %v; expected an error, foreign %v", name, got, err, c.foreign)
		}
	}
}

func TestForeignHeadersAreRecognised(t *testing.T) {
	for _, c := range []struct {
		name, value string
		empty, want bool
	}{
		{"X-CuObj-RDMA-Descr", vector, false, false},
		{"X-CuObj-Remote-Buf-Start", "1", false, true},
		{"x-rdma-info", vector, true, false},
		{"x-amz-rdma-protocol", "hipobj-rc-v2", true, true},
		{"x-amz-rdma-mr-rkey", "1", true, true},
		{"x-amz-rdma-agent", "other", true, true},
		{"x-amz-rdma-agent", "cuobj", true, false},
		{"x-amz-meta-rdma-token", vector, true, true},
		{"x-amz-meta-rdma-token", vector, false, false},
		{"x-amz-meta-rdma-token", "my own note", true, false},
		{"x-amz-rdma-token", vector, true, false},
		{"x-amz-meta-x-rdma-info", vector, true, false},
	} {
		h := http.Header{}
		h.Set(c.name, c.value)
		if got, is := foreignHeader(h, c.empty); is != c.want {
			t.Errorf("%s: %s, empty body %v: found %q %v, expected %v", c.name, c.value, c.empty, got, is, c.want)
		}
	}
}

func FuzzToken(f *testing.F) {
	for _, s := range []string{vector, vector + ";", vector + ":00007f1234660000:0000000000200000", rcVector, "rc:0:1", "",
		base64.StdEncoding.EncodeToString([]byte(vector)), strings.Repeat("a", 88)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		tok, err := ParseToken(s)
		if err != nil {
			if tok != (Token{}) {
				t.Fatalf("%q: an error with half a token %+v", s, tok)
			}
			return
		}
		if tok.Size > 0 && tok.Addr+uint64(tok.Size)-1 < tok.Addr {
			t.Fatalf("%q: the window %d at %#x wraps", s, tok.Size, tok.Addr)
		}
		again, err := ParseToken(tok.String())
		if err != nil || again != tok {
			t.Fatalf("%q: read %+v, which is written %q and read back as %+v, %v", s, tok, tok.String(), again, err)
		}
		if tok.Kind == DC {
			base, _ := parseDC(strings.TrimSuffix(s, ";")[:dcLen])
			if tok.Addr < base.Addr || tok.Addr-base.Addr+uint64(tok.Size) > uint64(base.Size) {
				t.Fatalf("%q: the window %d at %#x is not inside %d at %#x", s, tok.Size, tok.Addr, base.Size, base.Addr)
			}
		}
	})
}
