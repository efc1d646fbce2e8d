package s3

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"objstore/metadata"
	"objstore/s3/apierr"
)

// counted is how much of a document was read.
type counted struct {
	r io.Reader
	n int
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += n
	return n, err
}

func TestDeepAndLongDocumentsAreRefusedEarly(t *testing.T) {
	open, item := "<CompleteMultipartUpload>", "<a></a>"
	for name, doc := range map[string]string{
		"deep": open + strings.Repeat("<a>", 400<<10),
		"long": open + strings.Repeat(item, 600<<10) + "</CompleteMultipartUpload>",
	} {
		c := &counted{r: strings.NewReader(doc)}
		var v completeXML
		if err := decodeXML(c, &v); apierr.From(err).Code != apierr.MalformedXML || c.n == len(doc) {
			t.Errorf("%s: %v after %d of %d bytes, expected MalformedXML before the end", name, err, c.n, len(doc))
		}
	}
}

func TestWhatFollowsADocumentIsRefused(t *testing.T) {
	const doc = "<Delete><Object><Key>k</Key></Object></Delete>"
	for tail, ok := range map[string]bool{"": true, " \r\n\t": true, "<!-- end -->": true, "junk": false, "<a/>": false, doc: false, "&amp;": false} {
		var v deleteXML
		if err := decodeXML(strings.NewReader(doc+tail), &v); (err == nil) != ok {
			t.Errorf("%q after the document: %v", tail, err)
		}
	}
}

//test:race-soak
func TestTheLargestCompleteFits(t *testing.T) {
	var b bytes.Buffer
	b.WriteString(`<?xml version="1.0"?><CompleteMultipartUpload xmlns="http://s3.amazonaws.com/doc/2006-03-01/">` + "\n")
	for i := 1; i <= metadata.MaxParts; i++ {
		fmt.Fprintf(&b, "  <Part>\n    <ChecksumSHA256>%s</ChecksumSHA256>\n    <ETag>&quot;%032x&quot;</ETag>\n    <PartNumber>%d</PartNumber>\n  </Part>\n", strings.Repeat("A", 43)+"=", i, i)
	}
	b.WriteString("</CompleteMultipartUpload>\n")
	if b.Len() > MaxCompleteXML {
		t.Fatalf("the document has %d bytes, more than the limit %d", b.Len(), MaxCompleteXML)
	}
	var v completeXML
	if err := decodeXML(&b, &v); err != nil || len(v.Parts) != metadata.MaxParts || v.Parts[9999].ETag != fmt.Sprintf(`"%032x"`, 10000) {
		t.Errorf("%d parts, %v", len(v.Parts), err)
	}
}

// TestARefusedBodyOnItsWayDoesNotCostTheAnswer sends bodies that are refused by their length or their content, with a
// client that writes all of it before it reads.
func TestARefusedBodyOnItsWayDoesNotCostTheAnswer(t *testing.T) {
	ts := start(t, Config{})
	part := "<Part><PartNumber>1</PartNumber><ETag>" + strings.Repeat("a", 32) + "</ETag></Part>"
	for _, c := range []struct {
		name string
		body []byte
		want string
	}{
		{"a list of 9 MiB", []byte("<CompleteMultipartUpload>" + strings.Repeat(part, 9<<20/len(part)) + "</CompleteMultipartUpload>"), "MaxMessageLengthExceeded"},
		{"20,000 parts", []byte("<CompleteMultipartUpload>" + strings.Repeat(part, 20000) + "</CompleteMultipartUpload>"), "MalformedXML"},
		{"3 MiB of depth", []byte(strings.Repeat("<a>", 1<<20)), "MalformedXML"},
	} {
		for range 3 {
			up := startUpload(t, ts, "key")
			raw := wireHead(t, ts, "POST", "/bucket/key?uploadId="+up, "UNSIGNED-PAYLOAD") + fmt.Sprintf("Content-Length: %d\r\n\r\n", len(c.body)) + string(c.body)
			_, br := dial(t, ts, raw)
			res, err := http.ReadResponse(br, nil)
			if err != nil {
				t.Errorf("%s: %v, expected an answer", c.name, err)
				continue
			}
			body, _ := io.ReadAll(res.Body)
			if a := (answer{res, body, nil}); a.StatusCode != 400 || a.code() != c.want {
				t.Errorf("%s: %d %s, expected 400 %s", c.name, a.StatusCode, a.code(), c.want)
			}
		}
	}
}
