package s3

import (
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"objstore/bucket/lifecycle"
	"objstore/s3/apierr"
)

func TestDecodingStopsAtTheFirstItemPastALimit(t *testing.T) {
	for _, c := range []struct {
		into        any
		start, item string
		allowed     int
		want        string
	}{
		{new(deleteXML), "<Delete>", "<Object/>", 1000, "<Object> elements; the limit is 1000."},
		{new(completeXML), "<CompleteMultipartUpload>", "<Part/>", 10000, "<Part> elements; the limit is 10000."},
		{new(lifecycle.Element), "<LifecycleConfiguration>", "<Rule/>", 1000, "<Rule> elements; the limit is 1000."},
		{new(corsConfig), "<CORSConfiguration>", "<CORSRule/>", 100, "<CORSRule> elements; the limit is 100."},
		{&taggingXML{limit: 10}, "<Tagging><TagSet>", "<Tag/>", 10, "<Tag> elements; the limit is 10."},
		{new(corsConfig), "<CORSConfiguration>", "<a/>", 4095, "too many elements; the limit is 4096."},
		{new(deleteXML), "<Delete>", "<a>", 15, "deeply; the limit is 16."},
		{new(deleteXML), "<Delete>", "<a " + strings.Repeat(`a="" `, 17) + "/>", 0, "attributes; the limit is 16."},
		{new(deleteXML), "<Delete ", `a="" `, 13000, "limit of 65536 bytes"},
		{new(deleteXML), "<Delete><!--", "c", 65000, "limit of 65536 bytes"},
		{new(deleteXML), "<Delete><Object><Key>", "k", 65000, "limit of 65536 bytes"},
	} {
		within := c.start + strings.Repeat(c.item, c.allowed)
		if got := apierr.From(decodeXML(strings.NewReader(within), c.into)).Text(); strings.Contains(got, "limit") {
			t.Errorf("%d times %s: %s", c.allowed, c.item, got)
		}
		body := &counted{r: strings.NewReader(within + strings.Repeat(c.item, 20000))}
		got := apierr.From(decodeXML(body, c.into)).Text()
		if excess := body.n - len(within); !strings.Contains(got, c.want) || excess > 8<<10 {
			t.Errorf("%s: %q at %d bytes past the limit, want %q", c.item, got, excess, c.want)
		}
	}
}

func TestMalformedXMLSaysWhatAndWhere(t *testing.T) {
	s := startTeam(t)
	const cors, rules, remove = "PUT /bucket?cors", "PUT /bucket?lifecycle", "POST /bucket?delete"
	complete := "POST /bucket/key?uploadId=" + s.expect(s.root, "(200)", "POST /bucket/key?uploads", "").element("UploadId")
	parts := func(list string) string { return "<CompleteMultipartUpload>" + list + "</CompleteMultipartUpload>" }
	for _, c := range [][3]string{
		{cors, "<CORSConfiguration>\n<ID>a & b</ID>", "line 2, column 7: invalid character entity & (no semicolon); write & as &amp;"},
		{rules, "<LifecycleConfiguration>\n<Rule>\n<ID></Rule>", "line 3, column 11: element <ID> closed by </Rule>"},
		{rules, "<LifecycleConfiguration>\n<Rule>", "line 2, column 6: the body ends before </Rule>"},
		{rules, `{"Rules":[]}`, "has no XML element"},
		{cors, "<Delete/>", "expected element type <CORSConfiguration> but have <Delete>"},
		{cors, "<CORSConfiguration><CORSRule/></CORSConfiguration>", "(CORSRule 1)"},
		{cors, `<?xml version="1.0" encoding="KOI8-R"?><a/>`, `"KOI8-R": use UTF-8`},
		{remove, "<Delete><Quiet>maybe</Quiet></Delete>", `<Quiet> must be true or false, not "maybe"`},
		{remove, "<Delete/>x", "continues after </Delete>"},
		{remove, "<Delete/>", "at least one Object"},
		{remove, inUTF16(binary.BigEndian, "<Delete>") + "\xd8\x00\x00a", "invalid UTF-16"},
		{remove, "<Delete>" + strings.Repeat("<Object><Key>key</Key></Object>", 1001) + "</Delete>", "the limit is 1000."},
		{complete, parts(strings.Repeat("<Part/>", 10001)), "the limit is 10000."},
		{complete, parts("<Part><PartNumber>one</PartNumber></Part>"), `<PartNumber> must be an integer, not "one"`},
		{complete, parts("<Part><PartNumber>7</PartNumber></Part>"), "Part 7 has no ETag"},
		{"PUT /bucket?ownershipControls", "<OwnershipControls/>", "needs one Rule"},
		{"PUT /bucket?publicAccessBlock", "", "needs an XML body"},
	} {
		var e struct{ Message string }
		s.check(nil, decodeXML(strings.NewReader(string(s.expect(s.root, "MalformedXML", c[0], c[1]).body)), &e))
		if !strings.Contains(e.Message, c[2]) {
			t.Errorf("%.60q: got %q, want %q", c[1], e.Message, c[2])
		}
	}
}

func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestXMLIsReadInItsEncoding(t *testing.T) {
	s := startTeam(t)
	declared := func(encoding string) string { return `<?xml version="1.0" encoding="` + encoding + `"?>` }
	for query, document := range map[string]string{
		"cors": "<CORSConfiguration><CORSRule><ID>é😀</ID><AllowedOrigin>*</AllowedOrigin>" +
			"<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
		"lifecycle": "<LifecycleConfiguration><Rule><ID>é😀</ID><Status>Enabled</Status><Filter/>" +
			"<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>",
	} {
		for _, body := range []string{
			declared("ISO-8859-1") + strings.Replace(document, "é😀", "\xe9&#x1f600;", 1),
			declared("us-ascii") + strings.Replace(document, "é😀", "&#xe9;&#x1f600;", 1),
			declared("utf-16") + document,
			"\ufeff" + declared("ISO-8859-1") + document,
			inUTF16(binary.LittleEndian, "\ufeff"+declared("UTF-16")+document),
			inUTF16(binary.BigEndian, "\ufeff"+declared("UTF-8")+document),
			inUTF16(binary.LittleEndian, document),
			inUTF16(binary.BigEndian, declared("UTF-16BE")+document),
		} {
			s.expect(s.root, "(200)", "PUT /bucket?"+query, body)
			if id := s.expect(s.root, "(200)", "GET /bucket?"+query, "").element("ID"); id != "é😀" {
				t.Errorf("%.60q: the ID became %q", body, id)
			}
		}
	}
}

// FuzzUTF16NeverChangesAKey compares the source with package utf16, for whole and for bytewise reads.
func FuzzUTF16NeverChangesAKey(f *testing.F) {
	for _, order := range []binary.AppendByteOrder{binary.BigEndian, binary.LittleEndian} {
		unit := func(u uint16) string { return string(order.AppendUint16(nil, u)) }
		high, low := unit(0xd8fd), unit(0xdcfd)
		a := unit('a')
		for _, text := range []string{unit(0xfffd), high + low, high, low, high + a, low + high, low + low, high + high + low,
			unit(0xfffd) + low + a, unit(0xfffd)[:1], high + low[:1], unit(0xfeff), unit(0xfffe)} {
			f.Add([]byte(text), order == binary.BigEndian)
			f.Add([]byte(strings.Repeat(a, 2046)+text), order == binary.BigEndian) // across a buffer's end
		}
	}
	f.Fuzz(func(t *testing.T, text []byte, bigEndian bool) {
		text = text[:min(len(text), maxXMLToken/2)]
		start, read := "<\x00", binary.LittleEndian.Uint16
		if bigEndian {
			start, read = "\x00<", binary.BigEndian.Uint16
		}
		var units []uint16
		for i := 0; i+1 < len(text); i += 2 {
			units = append(units, read(text[i:]))
		}
		want := utf16.Decode(units)
		valid := len(text)%2 == 0 && slices.Equal(utf16.Encode(want), units)
		document := start + string(text)
		for _, r := range []io.Reader{strings.NewReader(document), iotest.OneByteReader(strings.NewReader(document))} {
			source, err := newXMLSource(r)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(source)
			if valid != (err == nil) || (valid && string(got) != "<"+string(want)) {
				t.Fatalf("%d units that end in %04x: read %d bytes, %v", len(units), units[max(0, len(units)-4):], len(got), err)
			}
		}
	})
}
