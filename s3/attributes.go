package s3

import (
	"encoding/base64"
	"net/http"
	"strings"

	"objstore/metadata"
	"objstore/s3/apierr"
)

// attributesRequest holds the headers of GetObjectAttributes.
type attributesRequest struct {
	etag, checksum, parts, storageClass, size bool
	maxParts, partMarker                      int
}

func parseAttributesRequest(h http.Header) (req attributesRequest, err error) {
	for name := range strings.SplitSeq(strings.Join(h["X-Amz-Object-Attributes"], ","), ",") {
		switch strings.ToLower(strings.TrimSpace(name)) {
		case "etag":
			req.etag = true
		case "checksum":
			req.checksum = true
		case "objectparts":
			req.parts = true
		case "storageclass":
			req.storageClass = true
		case "objectsize":
			req.size = true
		default:
			return req, apierr.Errorf(apierr.InvalidArgument, "x-amz-object-attributes must list one or more of ETag, Checksum, ObjectParts, StorageClass and ObjectSize.").
				With("ArgumentName", "x-amz-object-attributes").With("ArgumentValue", printable(name))
		}
	}
	req.maxParts = metadata.MaxListKeys
	if v := h.Get("X-Amz-Max-Parts"); v != "" {
		if req.maxParts, err = intArgument("x-amz-max-parts", v, 0, metadata.MaxListKeys); err != nil {
			return req, err
		}
	}
	if v := h.Get("X-Amz-Part-Number-Marker"); v != "" {
		req.partMarker, err = intArgument("x-amz-part-number-marker", v, 0, metadata.MaxParts)
	}
	return req, err
}

// getObjectAttributes answers from metadata alone. In this response, unlike all others, S3 writes the ETag without
// quotes and a composite checksum without its part count.
func getObjectAttributes(q *request) error {
	req, err := parseAttributesRequest(q.r.Header)
	if err != nil {
		return err
	}
	parts := metadata.PartSelection{By: metadata.SelectNone}
	if req.parts {
		parts = metadata.PartSelection{By: metadata.SelectPositions, Start: int64(req.partMarker), Count: int64(req.maxParts)}
	}
	obj, err := q.open(false, parts)
	if err != nil {
		return err
	}
	defer obj.Close()
	if err := q.unlock(obj, false, req.checksum || req.parts); err != nil {
		return err
	}
	v := &obj.Version
	q.w.set("Last-Modified", seconds(v.ModTime).UTC().Format(http.TimeFormat))
	q.setVersionID(v)
	cond := readConditions(q.r.Header)
	if err := cond.check(v, false); err != nil {
		return err
	}
	x := newXML()
	x.raw("<GetObjectAttributesResponse" + xmlNS + ">")
	if req.etag {
		x.elem("ETag", v.ETag)
	}
	if req.checksum && len(v.Checksums) > 0 {
		x.open("Checksum")
		x.checksumValue(&v.Checksums[0])
		x.elem("ChecksumType", typeName(v.Checksums[0].Composite))
		x.close("Checksum")
	}
	if req.parts && v.Multipart() {
		x.objectParts(v, req.partMarker, req.maxParts)
	}
	if req.storageClass {
		x.elem("StorageClass", "STANDARD")
	}
	if req.size {
		x.int("ObjectSize", v.Size)
	}
	x.close("GetObjectAttributesResponse")
	return q.sendXML(http.StatusOK, x)
}

// objectParts writes up to limit parts after marker. Parts are numbered by position, as in GetObject's partNumber,
// even if the upload skipped numbers.
func (x *xmlBuf) objectParts(v *metadata.Version, marker, limit int) {
	end := min(marker+limit, v.PartCount())
	x.open("ObjectParts")
	x.int("PartsCount", int64(v.PartCount()))
	x.int("PartNumberMarker", int64(marker))
	x.int("NextPartNumberMarker", int64(end))
	x.int("MaxParts", int64(limit))
	x.bool("IsTruncated", limit > 0 && end < v.PartCount())
	for i := marker; i < end; i++ {
		x.open("Part")
		x.int("PartNumber", int64(i+1))
		x.int("Size", v.PartAt(i).Size)
		if sum := v.PartAt(i).Checksum; sum != nil {
			x.checksumValue(sum)
		}
		x.close("Part")
	}
	x.close("ObjectParts")
}

func (x *xmlBuf) checksumValue(sum *metadata.Checksum) {
	if a := algorithmByID(sum.Algorithm); a != nil {
		x.elem(a.xmlName(), base64.StdEncoding.EncodeToString(sum.Value))
	}
}
