package filecopy

import (
	"context"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"time"

	"objstore/client"
)

const (
	maxParts       = 10_000
	cleanupTimeout = 10 * time.Second // after an interruption
)

// echoedKey matches the elements that repeat the key, which may have characters that XML forbids.
var echoedKey = regexp.MustCompile(`<(Key|Location)>[^<]*</(Key|Location)>`)

func partsOf(size int64) pieces {
	return pieces{size, pieceBytes * int64(pieces{size, pieceBytes * maxParts}.count())}
}

// multipart is an open upload. It asks for a CRC of the whole object, which a later run can compare
// and a download can verify, however the object was cut.
type multipart struct {
	*run
	object, id string
	wholeCRC   bool // the store has agreed to that
}

type completedPart struct {
	PartNumber        int
	ETag              string
	ChecksumCRC64NVME string `xml:",omitempty"`
}

// uploadParts completes an upload only if every part was read before the file changed.
func (r *run) uploadParts(ctx context.Context, key string, f localFile) (err error) {
	cut := partsOf(f.info.Size())
	if cut.step > client.MaxBuffer {
		return fmt.Errorf("it does not fit into %d parts of under 4 GiB; split it", maxParts)
	}
	// An upload can be aborted only if the response with its ID is awaited.
	cleanup, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTimeout, cancel) })()
	m := &multipart{run: r, object: key}
	if err := retrying(ctx, func() error { return m.create(cleanup, f.Name()) }); err != nil {
		return err
	}
	parts, sums := make([]completedPart, cut.count()), make([][]byte, cut.count())
	err = each(ctx, len(parts), r.width(cut.size), func(ctx context.Context, i int) error {
		return r.withBuffer(ctx, cut.step, func(b *buffer) (err error) {
			offset, n := cut.at(i)
			if err := f.read(b.Bytes()[:n], offset); err != nil {
				return err
			}
			sums[i] = sumOf(uploadChecksum, b.Bytes()[:n])
			parts[i], err = m.putPart(ctx, i+1, b, int(n), base64.StdEncoding.EncodeToString(sums[i]))
			return err
		})
	})
	if err == nil {
		err = m.complete(ctx, parts, joinCRCs(uploadChecksum, cut, sums))
	}
	if err != nil {
		m.abort(cleanup)
	}
	return err
}

func (m *multipart) create(ctx context.Context, path string) error {
	plain := withContentType(m.store.data, path)
	c := plain.WithHeader("x-amz-checksum-algorithm", uploadChecksum.String()).WithHeader("x-amz-checksum-type", "FULL_OBJECT")
	query := url.Values{"uploads": {""}}
	header, document, err := c.Do(ctx, http.MethodPost, m.bucket, m.object, query, nil)
	if !m.store.objstore && (status(err) == http.StatusBadRequest || status(err) == http.StatusNotImplemented) {
		header, document, err = plain.Do(ctx, http.MethodPost, m.bucket, m.object, query, nil)
	}
	if err != nil {
		return err
	}
	m.wholeCRC = header.Get("X-Amz-Checksum-Algorithm") == uploadChecksum.String()
	m.id, err = parseUploadResult(document, "InitiateMultipartUploadResult")
	return err
}

// parseUploadResult requires a root element, because S3 may report a failure in the body of a 200.
func parseUploadResult(document []byte, root string) (uploadID string, err error) {
	var result struct {
		XMLName                 xml.Name
		UploadId, Code, Message string
	}
	if err := xml.Unmarshal(echoedKey.ReplaceAll(document, nil), &result); err != nil {
		return "", fmt.Errorf("read the %s: %w", root, err)
	}
	if result.XMLName.Local != root {
		return "", &client.Error{Status: http.StatusInternalServerError, Code: result.Code, Message: result.Message}
	}
	return result.UploadId, nil
}

func (m *multipart) putPart(ctx context.Context, number int, b *buffer, n int, crc string) (completedPart, error) {
	c := m.withMD5(b.client.WithHeader(uploadChecksum.Key(), crc), b.Bytes()[:n])
	if m.store.objstore {
		c = c.WithHeader("x-amz-objstore-etag", "fast") // a multipart ETag is not the file's MD5 anyway
	}
	done := completedPart{PartNumber: number}
	if m.wholeCRC {
		done.ChecksumCRC64NVME = crc
	}
	err := m.transfer(ctx, c, func(c *client.Client) (client.Result, error) {
		part, res, err := c.PutPart(ctx, m.bucket, m.object, m.id, number, b.Buffer, n)
		done.ETag = `"` + part.ETag + `"`
		return res, err
	})
	return done, err
}

func (m *multipart) complete(ctx context.Context, parts []completedPart, crc []byte) error {
	body, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []completedPart
	}{Part: parts})
	if err != nil {
		return err
	}
	c := m.store.data
	if m.wholeCRC {
		c = c.WithHeader(uploadChecksum.Key(), base64.StdEncoding.EncodeToString(crc)).WithHeader("x-amz-checksum-type", "FULL_OBJECT")
	}
	return retrying(ctx, func() error {
		_, document, err := c.Do(ctx, http.MethodPost, m.bucket, m.object, url.Values{"uploadId": {m.id}}, body)
		if err == nil {
			_, err = parseUploadResult(document, "CompleteMultipartUploadResult")
		}
		return err
	})
}

func (m *multipart) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	err := retrying(ctx, func() error { return m.store.data.Abort(ctx, m.bucket, m.object, m.id) })
	if err != nil && status(err) != http.StatusNotFound {
		m.report.warn(m.url(m.object), fmt.Sprintf(
			"the parts of upload %q remain (%s); remove them with aws s3api abort-multipart-upload", m.id, describe(err)))
	}
}
