package s3

import (
	"errors"
	"hash"
	"net/http"
	"strings"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/internal/httpdate"
)

// copySource reads x-amz-copy-source: [/]bucket/key[?versionId=…], escaped. Unlike in a path, + is a space.
func (q *request) copySource() (source target, id metadata.VersionID, err error) {
	name, version, hasVersion := strings.Cut(q.r.Header.Get("X-Amz-Copy-Source"), "?versionId=")
	if source, err = parseSourceName(name); err != nil || !hasVersion {
		return source, id, err
	}
	version, ok := auth.Unescape(version, false)
	if !ok {
		return source, id, apierr.New(apierr.InvalidURI)
	}
	id, err = parseVersionID(version)
	return source, id, err
}

func parseSourceName(v string) (target, error) {
	if strings.HasPrefix(v, "arn:") {
		return target{}, apierr.Errorf(apierr.NotImplemented, "An ARN in x-amz-copy-source is not implemented.")
	}
	// The slash between bucket and key may be escaped too, when a client escapes the whole value.
	if !strings.Contains(strings.TrimPrefix(v, "/"), "/") {
		v = strings.Replace(strings.Replace(v, "%2f", "/", 2), "%2F", "/", 2)
	}
	t, err := splitName(strings.ReplaceAll(strings.TrimPrefix(v, "/"), "+", " "))
	if err != nil {
		return target{}, err
	}
	if t.level() != onObject {
		return target{}, apierr.Errorf(apierr.InvalidArgument, "Copy Source must mention the source bucket and key: sourcebucket/sourcekey").With("ArgumentName", "x-amz-copy-source")
	}
	return t, t.checkNames()
}

// maxCopyParts is the most parts that a source of MaxPutSize can have. The last may be empty.
const maxCopyParts = MaxPutSize/MinPartSize + 1

// copyRequest reads what CopyObject and UploadPartCopy share.
func (q *request) copyRequest() (*object.CopyRequest, error) {
	src, version, err := q.copySource()
	if err != nil {
		return nil, err
	}
	cond := copyConditions(q.r.Header)
	for _, date := range [...]string{cond.modifiedSince, cond.unmodified} {
		if _, ok := httpdate.Parse(date); !ok && date != "" { // a read may skip such a condition, a write may not
			return nil, apierr.Errorf(apierr.InvalidArgument, "The copy source condition %q is not a date. Use the form %q.", printable(date), http.TimeFormat)
		}
	}
	key, err := sourceKeyHeaders.parse(q.r)
	if err != nil {
		return nil, err
	}
	return &object.CopyRequest{SrcBucket: src.bucket, SrcKey: src.key, SrcVersion: version, DstBucket: q.bucket, DstKey: q.key,
		SrcParts: atMost(maxCopyParts, metadata.PartSelection{}), SrcCustomerKey: key,
		SrcCondition: func(v *metadata.Version) error {
			if err := q.authorizeOpened(src.bucket, v); err != nil {
				return err
			}
			if err := cond.check(v, true); err != nil {
				return err
			}
			if len(v.Parts) <= fewParts { // a copy never waits for its client, so its slot covers these
				return nil
			}
			return q.awaitMemory(int64(len(v.Parts))*partBytes, false)
		}}, nil
}

// finishCopy adds x-amz-copy-source-version-id, or translates the copy's error. The response must not describe a delete
// marker at the source, which clients would take for the destination's.
func (q *request) finishCopy(source *metadata.Version, err error) error {
	switch {
	case oerr.Is(err, oerr.IsDeleteMarker):
		return apierr.Errorf(apierr.InvalidRequest, "The source of a copy request may not specifically refer to a delete marker by version id.")
	case errors.As(err, new(*object.DeleteMarkerError)):
		return apierr.New(apierr.NoSuchKey)
	case err == nil && source.Bucket.Versioning != metadata.VersioningOff:
		q.w.set("X-Amz-Copy-Source-Version-Id", source.VersionID().String())
	}
	return err
}

// replaces reports whether a directive header of CopyObject is REPLACE. The default is COPY.
func (q *request) replaces(directive string) (bool, error) {
	switch strings.ToUpper(q.r.Header.Get(directive)) {
	case "", "COPY":
		return false, nil
	case "REPLACE":
		return true, nil
	}
	return false, invalidHeader(directive, "COPY or REPLACE")
}

func copyChangesNothing() error {
	return apierr.Errorf(apierr.InvalidRequest, "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.")
}

func sourceTooLarge() error {
	return apierr.Errorf(apierr.InvalidRequest, "The specified copy source is larger than the maximum allowable size for a copy source: %d", int64(MaxPutSize))
}

func copyObject(q *request) error {
	req, err := q.copyRequest()
	if err != nil {
		return err
	}
	if req.Precondition, err = precondition(q.r.Header); err != nil {
		return err
	}
	replace, err := q.replaces("X-Amz-Metadata-Directive")
	if err != nil {
		return err
	}
	if req.ReplaceTags, err = q.replaces("X-Amz-Tagging-Directive"); err != nil {
		return err
	}
	if req.Tags, req.Lock, err = q.newObjectAttributes(); err != nil {
		return err
	}
	if replace {
		if req.Headers, err = storedHeaders(q.r.Header); err != nil {
			return err
		}
	}
	asked, resolved, err := q.newEncryption()
	if err != nil {
		return err
	}
	req.Encryption, req.StatedTime = asked, q.access.statedTime
	// Copying a version onto its own key restores it. Any other copy onto itself must change the metadata or the encryption.
	rekeys := resolved.Mode != metadata.Unencrypted || req.SrcCustomerKey != nil
	ontoItself := !replace && !rekeys && req.SrcBucket == q.bucket && req.SrcKey == q.key
	if ontoItself && req.SrcVersion.IsZero() {
		return copyChangesNothing()
	}
	if err := q.setCopyDigests(req, resolved.Mode); err != nil {
		return err
	}
	cond := req.SrcCondition
	req.SrcCondition = func(v *metadata.Version) error {
		switch err := cond(v); {
		case err != nil:
			return err
		case v.Size > MaxPutSize:
			return sourceTooLarge()
		case ontoItself && v.Bucket.Versioning == metadata.VersioningOff:
			return copyChangesNothing()
		}
		return nil
	}
	res, err := q.h.deps.Engine.Copy(q.writeCtxAs(metadata.ChangeCopy), req)
	if err := q.finishCopy(&res.Source, err); err != nil {
		return err
	}
	q.usage.copied = res.Version.Size
	q.setWritten(&res.Version)
	x := newXML()
	x.raw("<CopyObjectResult" + xmlNS + ">")
	lastModified(x, res.Version.ModTime)
	x.etag(res.Version.ETag)
	checksumXML(x, res.Version.Checksums, 0)
	x.raw("</CopyObjectResult>")
	return q.sendXML(http.StatusOK, x)
}

// setCopyDigests chooses the ETag and the checksum of a copied object.
func (q *request) setCopyDigests(req *object.CopyRequest, mode metadata.EncryptionMode) error {
	var alg *algorithm
	if v := q.r.Header.Get("X-Amz-Checksum-Algorithm"); v != "" {
		if alg = algorithmByName(v); alg == nil {
			return unknownAlgorithm()
		}
	}
	fast, err := q.fastETag()
	if err != nil {
		return err
	}
	fast = fast || mode.Opaque()
	req.Digests = func(src *metadata.Version) ([]hash.Hash, func() (object.Sealed, error)) {
		a := alg
		if a == nil && len(src.Checksums) > 0 {
			a = algorithmByID(src.Checksums[0].Algorithm)
		}
		if a == nil {
			a = defaultChecksum(src.Size, !fast)
		}
		if fast && isMD5(src.ETag) {
			return copyDigests(a, nil, src.ETag) // of the same bytes
		}
		return copyDigests(a, q.copyMD5(fast, src.Size), "")
	}
	return nil
}

// copyMD5 makes the MD5 of a copied body of n bytes, or nil where nobody needs it.
func (q *request) copyMD5(fast bool, n int64) hash.Hash {
	if !md5ETag(fast, n) {
		return nil
	}
	return q.newMD5(n)
}

// copyDigests makes the digests of a copied body: sum, which may be nil, for the ETag unless that is given, and, if there
// is an algorithm, its checksum.
func copyDigests(a *algorithm, sum hash.Hash, etag string) ([]hash.Hash, func() (object.Sealed, error)) {
	var digests []hash.Hash
	if sum != nil {
		digests = append(digests, sum)
	}
	var check hash.Hash
	if a != nil {
		check = a.create()
		digests = append(digests, check)
	}
	return digests, func() (object.Sealed, error) {
		s := object.Sealed{ETag: etag}
		if etag == "" {
			s.ETag = etagOf(sum)
		}
		if check != nil {
			s.Checksums = []metadata.Checksum{{Algorithm: a.id, Value: check.Sum(nil)}}
		}
		return s, nil
	}
}

func uploadPartCopy(q *request) error {
	number, err := q.partNumber()
	if err != nil {
		return err
	}
	id, err := q.uploadID()
	if err != nil {
		return err
	}
	req, err := q.copyRequest()
	if err != nil {
		return err
	}
	if req.Range, err = copyRange(q.r.Header.Get("X-Amz-Copy-Source-Range")); err != nil {
		return err
	}
	// copyRange accepts a subset of Range's forms.
	req.SrcParts = atMost(maxCopyParts, rangeSelection(q.r.Header.Get("X-Amz-Copy-Source-Range")))
	fast, err := q.fastETag()
	if err != nil {
		return err
	}
	// The part gets the checksum that the upload was opened for.
	up, err := q.h.deps.Engine.ListParts(q.ctx(), q.bucket, q.key, id, 0, 1)
	if err != nil {
		return err
	}
	alg := algorithmByID(up.Upload.Algorithm)
	if req.Encryption.CustomerKey, err = q.uploadKey(); err != nil {
		return err
	}
	fast = fast || up.Upload.Encryption.Mode.Opaque()
	req.UploadID, req.PartNumber = id, number
	req.Digests = func(src *metadata.Version) ([]hash.Hash, func() (object.Sealed, error)) {
		return copyDigests(alg, q.copyMD5(fast, src.Size), "")
	}
	res, err := q.h.deps.Engine.CopyPart(q.ctx(), req)
	if err := q.finishCopy(&res.Source, err); err != nil {
		return uploadError(err)
	}
	q.usage.copied = res.Part.Size
	q.setEncryption(&res.Encryption)
	x := newXML()
	x.raw("<CopyPartResult" + xmlNS + ">")
	lastModified(x, res.Part.ModTime)
	x.etag(res.Part.ETag)
	if c := res.Part.Checksum; c != nil {
		if a := algorithmByID(c.Algorithm); a != nil {
			x.elem(a.xmlName(), checksumText(c, 0))
		}
	}
	x.raw("</CopyPartResult>")
	return q.sendXML(http.StatusOK, x)
}

// copyRange reads x-amz-copy-source-range, which must be bytes=first-last and within the source.
func copyRange(h string) (func(size int64) (off, n int64, err error), error) {
	if h == "" {
		return func(size int64) (int64, int64, error) {
			if size > MaxPutSize {
				return 0, 0, sourceTooLarge()
			}
			return 0, size, nil
		}, nil
	}
	spec, ok := strings.CutPrefix(strings.ToLower(h), "bytes=")
	first, last, dash := strings.Cut(spec, "-")
	from, ok1 := parseOffset(first)
	to, ok2 := parseOffset(last)
	if !ok || !dash || !ok1 || !ok2 || to < from {
		return nil, apierr.Errorf(apierr.InvalidArgument, "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy").
			With("ArgumentName", "x-amz-copy-source-range").With("ArgumentValue", printable(h))
	}
	return func(size int64) (int64, int64, error) {
		switch {
		case to >= size:
			return 0, 0, apierr.Errorf(apierr.InvalidArgument, "Range specified is not valid for source object of size: %d", size).
				With("ArgumentName", "x-amz-copy-source-range").With("ArgumentValue", printable(h))
		case to-from+1 > MaxPutSize:
			return 0, 0, sourceTooLarge()
		}
		return from, to - from + 1, nil
	}, nil
}
