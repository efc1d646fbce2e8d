package copier

import (
	"cmp"
	"context"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"unicode"

	"objstore/internal/edge/sigv4"
	"objstore/metadata"
)

const (
	metaPrefix = "X-Amz-Meta-"
	rawPrefix  = "X-Objstore-Raw-" // of a header that is hidden from minio-go
)

// hideFromClient renames the headers of a response that minio-go would mishandle. It cannot read an
// object whose Expires is no date, such as the common "0". It also decodes RFC 2047 words in place,
// and the result may be no valid header.
func hideFromClient(h http.Header) {
	for name, values := range h {
		encoded := strings.HasPrefix(name, metaPrefix) && strings.Contains(strings.Join(values, ","), "=?")
		if encoded || name == "Expires" {
			h[rawPrefix+name] = values
			delete(h, name)
		}
	}
}

// storedHeaders returns the headers of a response that belong to the object, without a stamp.
func storedHeaders(h http.Header) http.Header {
	stored := http.Header{}
	for name, values := range h {
		name = strings.TrimPrefix(name, rawPrefix)
		switch name {
		case "Expires":
			stored.Set("Expires", values[0])
		case "Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-Type":
			stored.Set(name, strings.Join(values, ", "))
		default:
			if strings.HasPrefix(name, metaPrefix) && name != StampHeader {
				stored.Set(name, strings.Join(values, ","))
			}
		}
	}
	return stored
}

// HeadersDigest summarizes the stored headers, apart from what stores write in different ways.
func HeadersDigest(h http.Header) string { return headersDigest(Written, h) }

func headersDigest(f Form, h http.Header) string {
	plain := map[string]string{}
	for name, values := range storedHeaders(h) {
		value := values[0]
		if text, err := new(mime.WordDecoder).DecodeHeader(value); err == nil {
			value = text
		}
		if name == "Content-Encoding" {
			value = strings.NewReplacer("aws-chunked", "", ",", "", " ", "").Replace(value)
		}
		if name != "Expires" && value != "" && value != "binary/octet-stream" {
			plain[name] = value
		}
	}
	return f.Digest(f.Quote(plain))
}

// plainText decodes the RFC 2047 words in a value, if a header can hold the result.
func plainText(value string) string {
	text, err := new(mime.WordDecoder).DecodeHeader(value)
	if err != nil || strings.ContainsFunc(text, unicode.IsControl) {
		return value
	}
	return text
}

// fits reports whether user metadata is within S3's limit, as the destination measures it.
func (t *Transfer) fits(h http.Header) bool {
	n := 0
	for name, values := range h {
		if !strings.HasPrefix(name, metaPrefix) {
			continue
		}
		value := values[0]
		if text := plainText(value); !t.Dst.otherVendor && mime.BEncoding.Encode("UTF-8", text) == value {
			value = text // objstore reverses its own encoding
		}
		if !t.Dst.otherVendor || !t.Dst.SawMinIO() { // MinIO counts the prefix too
			name = name[len(metaPrefix):]
		}
		n += len(name) + len(value)
	}
	return n <= metadata.MaxUserMeta
}

// crowded reports whether some store may refuse a stamp beside the metadata of a response.
func crowded(h http.Header) bool {
	const maxStampBytes = 512 // with a long version ID
	n := maxStampBytes
	for name, values := range storedHeaders(h) {
		if strings.HasPrefix(name, metaPrefix) {
			n += len(name) + len(values[0])
		}
	}
	return n > metadata.MaxUserMeta
}

// chooseMetadata sets the headers and the stamp that the copy of o will have.
func (t *Transfer) chooseMetadata(ctx context.Context, o *Original) (err error) {
	o.stamp = t.newStamp(o.Version, o.Attrs)
	o.stamp.Source, o.stamp.headers = t.SourceID, HeadersDigest(o.Header)[:IDLength]
	if t.CurrentOnly {
		o.stamp.ID = CurrentID
	}
	o.stored = storedHeaders(o.Header)
	if o.stamped, err = t.hasRoomForStamp(ctx, o); o.stamped || err != nil {
		return err
	}
	// A store returns text that is not ASCII encoded, and so longer than it was written.
	for name, values := range o.stored {
		if strings.HasPrefix(name, metaPrefix) {
			values[0] = plainText(values[0])
		}
	}
	o.stamped, err = t.hasRoomForStamp(ctx, o)
	return err
}

// hasRoomForStamp reports whether the destination accepts o's headers together with the stamp.
// objstore does unless the stamp is unusually long, which an empty upload shows before any data is sent.
func (t *Transfer) hasRoomForStamp(ctx context.Context, o *Original) (bool, error) {
	h := maps.Clone(o.stored)
	h.Set(StampHeader, o.stamp.format("", "", "")) // its length is the same for any object
	switch {
	case t.fits(h):
		return true, nil
	case t.Dst.otherVendor || !t.fits(o.stored):
		return false, nil
	case t.DryRun:
		return true, nil
	}
	maps.Copy(h, o.Target.Header())
	id, err := t.StartUpload(ctx, h)
	if err == nil {
		t.AbortUpload(ctx, id)
	} else if Transient(err) {
		return false, err
	}
	return err == nil, nil
}

// creationHeaders returns the headers that create a copy.
func (t *Transfer) creationHeaders(o *Original, want expected) (http.Header, error) {
	h := o.Target.Header()
	maps.Copy(h, o.stored)
	switch {
	case o.stamped:
		h.Set(StampHeader, o.stamp.format(t.Dst.Bucket, t.Dst.Stored(t.Key), cmp.Or(want.etag, want.checksum.value)))
	case t.fits(h) && want.etag == o.ETag:
		t.OnChange("its metadata has no room for the original time and version ID")
	case t.Dst.replicating:
		return nil, Permanentf("its metadata does not fit into 2 KiB; " +
			"write it again with room for a stamp of 200 bytes, and delete this version")
	default:
		return nil, Permanentf("its metadata does not fit into 2 KiB; shorten it at the source, or use --exclude")
	}
	t.Wrote[o.stamp.Attempt] = o.Attrs
	if pairs := o.Header.Get(kmsContextHeader); pairs != "" && o.Target.Opaque() && !t.IgnoreEncryption {
		h.Set(kmsContextHeader, pairs)
	}
	if len(o.Attrs.Tags) > 0 {
		tags := url.Values{}
		for key, value := range o.Attrs.Tags {
			tags.Set(key, value)
		}
		h.Set("X-Amz-Tagging", sigv4.CanonicalQuery(tags))
	}
	maps.Copy(h, t.lockHeaders(o.Attrs))
	return h, nil
}
