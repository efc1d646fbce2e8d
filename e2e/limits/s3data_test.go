package limits

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/internal/test/must"
)

const (
	pageItems = 1000
	maxParts  = 10000

	retentionXML = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>"
	legalHoldXML = "<LegalHold><Status>ON</Status></LegalHold>"
	blockXML     = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>"
)

// longKey returns a key of 1,024 bytes that is six times as long in an XML answer.
func longKey(i int) string { return fmt.Sprintf("%04d", i) + strings.Repeat(`"`, 1020) }

// repeat joins count copies of format, which gets the numbers from 1.
func repeat(count int, format string) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, i+1)
	}
	return b.String()
}

// padded fills an XML document with comments, up to size bytes.
func padded(document string, size int) []byte {
	comment := "<!--" + strings.Repeat("c", 1000) + "-->"
	return []byte(document + strings.Repeat(comment, (size-len(document))/len(comment)))
}

func taggingXML(tags int) string {
	tag := "<Tag><Key>%0128d</Key><Value>" + strings.Repeat("語", 256) + "</Value></Tag>"
	return "<Tagging><TagSet>" + repeat(tags, tag) + "</TagSet></Tagging>"
}

func lifecycleXML() string {
	rule := "<Rule><ID>%d</ID><Status>Enabled</Status><Filter><Prefix>" + strings.Repeat("'", 420) +
		"</Prefix></Filter><Expiration><Days>30</Days></Expiration></Rule>"
	return "<LifecycleConfiguration>" + repeat(1000, rule) + "</LifecycleConfiguration>"
}

func corsXML() string {
	rule := "<CORSRule><AllowedOrigin>https://%d.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod>" +
		repeat(16, "<ExposeHeader>h%d</ExposeHeader>") + "</CORSRule>"
	return "<CORSConfiguration>" + repeat(100, rule) + "</CORSConfiguration>"
}

// bucketPolicyJSON lets everyone upload the key "form".
func bucketPolicyJSON(path string) string {
	arn := `"arn:aws:s3:::` + path[1:]
	return `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:PutObject","Resource":[` +
		repeat(620, arn+`/p%d*",`) + arn + `/form"]}]}`
}

// largestMetadata returns the headers of an object with as much metadata and as many tags as fit.
func largestMetadata() map[string]string {
	header := map[string]string{"Content-Disposition": strings.Repeat("d", 4000),
		"X-Amz-Tagging": repeat(10, "%0128d="+strings.Repeat("v", 256)+"&")}
	for i := range 100 {
		header[fmt.Sprintf("X-Amz-Meta-%02d", i)] = strings.Repeat("m", 18)
	}
	return header
}

// fill sends count requests as root.
func (n *node) fill(t *testing.T, count int, each func(i int) request) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(32)
	for i := range count {
		g.Go(func() error {
			_, err := n.try(n.root, each(i))
			return err
		})
	}
	must.Succeed(t, g.Wait())
}

// emptyBucket creates a bucket once, and returns its path.
func (n *node) emptyBucket(t *testing.T, name string) string {
	return n.once(name, func() string {
		n.must(t, n.root, request{method: http.MethodPut, path: "/" + name})
		return "/" + name
	})
}

// configuredBucket returns the path of a bucket that has every setting, and the object longKey(0).
func (n *node) configuredBucket(t *testing.T, name string) string {
	return n.once(name, func() string {
		bucket, object := "/"+name, "/"+name+"/"+longKey(0)
		for _, r := range []request{
			{path: bucket, header: map[string]string{"X-Amz-Bucket-Object-Lock-Enabled": "true"}},
			{path: bucket, query: "lifecycle", body: []byte(lifecycleXML())},
			{path: bucket, query: "cors", body: []byte(corsXML())},
			{path: bucket, query: "policy", body: []byte(bucketPolicyJSON(bucket))},
			{path: bucket, query: "tagging", body: []byte(taggingXML(50))},
			{path: bucket, query: "publicAccessBlock", body: []byte(blockXML)},
			{path: object, header: largestMetadata(), body: make([]byte, 8<<20)},
			{path: object, query: "retention", body: []byte(retentionXML)},
			{path: object, query: "legal-hold", body: []byte(legalHoldXML)},
		} {
			r.method = http.MethodPut
			n.must(t, n.root, r)
		}
		return bucket
	})
}

// fullBucket returns the path of a bucket with a page of objects that have the largest metadata.
// Their bodies are short enough for one batch to read them all.
func (n *node) fullBucket(t *testing.T) string {
	return n.once("full page", func() string {
		bucket := n.emptyBucket(t, "full")
		header := largestMetadata()
		body := make([]byte, 2<<10)
		n.fill(t, pageItems, func(i int) request {
			return request{method: http.MethodPut, path: bucket + "/" + longKey(i), header: header, body: body}
		})
		return bucket
	})
}

// openUpload returns the query that names an upload with this many empty parts.
func (n *node) openUpload(t *testing.T, path string, parts int) string {
	return n.once(fmt.Sprint(path, parts), func() string {
		var created struct {
			ID string `xml:"UploadId"`
		}
		must.Succeed(t, xml.Unmarshal(n.must(t, n.root, request{method: http.MethodPost, path: path, query: "uploads",
			header: map[string]string{"X-Amz-Checksum-Algorithm": "SHA256"}}), &created))
		query := "uploadId=" + created.ID
		n.fill(t, parts, func(i int) request {
			return request{method: http.MethodPut, path: path, query: fmt.Sprint(query, "&partNumber=", i+1)}
		})
		return query
	})
}
