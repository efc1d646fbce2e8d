package s3

import (
	"errors"
	"net/http"

	"golang.org/x/sync/errgroup"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

func deleteObject(q *request) error {
	id, err := q.versionID()
	if err != nil {
		return err
	}
	pre, err := precondition(q.r.Header)
	if err != nil {
		return err
	}
	writeID, err := q.writeID()
	if err != nil {
		return err
	}
	res, err := q.deleteVersion(&object.DeleteRequest{Bucket: q.bucket, Key: q.key, Version: id,
		Precondition: metadata.Precondition{IfMatch: pre.IfMatch}, BypassGovernance: q.access.bypass,
		StatedTime: q.access.statedTime, WriteID: writeID})
	q.reportWriteID(res.Repeated)
	if err != nil {
		return err
	}
	if !res.Version.IsZero() {
		q.w.set("X-Amz-Version-Id", res.Version.String())
	}
	if res.DeleteMarker {
		q.w.set("X-Amz-Delete-Marker", "true")
	}
	q.setStoredTime(res.ModTime)
	return q.sendEmpty(http.StatusNoContent)
}

func (q *request) deleteVersion(req *object.DeleteRequest) (object.DeleteResult, error) {
	res, err := q.h.deps.Engine.DeleteVersion(q.writeCtx(), req)
	q.auditDelete(req, res, err)
	return res, err
}

// deleteObjects deletes up to 1,000 keys, each on its own: the answer lists what was deleted and what was not.
func deleteObjects(q *request) error {
	var in deleteXML
	present, err := q.readXML(MaxDeleteXML, true, &in)
	if err != nil {
		return err
	}
	if !present || len(in.Objects) == 0 {
		return apierr.Errorf(apierr.MalformedXML, "DeleteObjects needs an XML body with at least one Object.")
	}
	results := make([]object.DeleteResult, len(in.Objects))
	errs := make([]error, len(in.Objects))
	var g errgroup.Group
	g.SetLimit(deleteWorkers)
	for _, sequence := range deleteSequences(in.Objects) {
		g.Go(func() error {
			for _, i := range sequence {
				if err := q.checkClient(); err != nil {
					return err
				}
				if results[i], errs[i] = q.deleteOne(&in.Objects[i]); oerr.Is(errs[i], oerr.NoSuchBucket) {
					return errs[i]
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	x := newXML()
	x.raw("<DeleteResult" + xmlNS + ">")
	for i := range in.Objects {
		q.sendSoFar(x)
		o := &in.Objects[i]
		if errs[i] == nil {
			if !in.Quiet {
				x.raw("<Deleted>")
				x.elem("Key", o.Key)
				if o.VersionID != nil {
					x.elem("VersionId", *o.VersionID)
				}
				if results[i].DeleteMarker {
					x.bool("DeleteMarker", true)
					x.elem("DeleteMarkerVersionId", results[i].Version.String())
				}
				x.raw("</Deleted>")
			}
			continue
		}
		e := apierr.From(errs[i])
		x.raw("<Error>")
		x.elem("Key", o.Key)
		if o.VersionID != nil {
			x.elem("VersionId", *o.VersionID)
		}
		x.elem("Code", e.Code.String())
		x.message(e.Text())
		x.raw("</Error>")
	}
	x.raw("</DeleteResult>")
	return q.sendXML(http.StatusOK, x)
}

// deleteSequences groups the indexes of entries whose outcome depends on their order. Sequences may run in parallel.
// Deleting different versions of a key by ID has the same result in any order.
func deleteSequences(entries []deleteObjectXML) [][]int {
	deletesCurrent := map[string]bool{}
	for i := range entries {
		if entries[i].VersionID == nil {
			deletesCurrent[entries[i].Key] = true
		}
	}
	var sequences [][]int
	sequenceOf := map[[2]string]int{}
	for i := range entries {
		target := [2]string{entries[i].Key}
		if !deletesCurrent[entries[i].Key] {
			target[1] = *entries[i].VersionID
		}
		n, ok := sequenceOf[target]
		if !ok {
			n, sequenceOf[target] = len(sequences), len(sequences)
			sequences = append(sequences, nil)
		}
		sequences[n] = append(sequences[n], i)
	}
	return sequences
}

func (q *request) deleteOne(o *deleteObjectXML) (object.DeleteResult, error) {
	req, err := o.request(q.bucket)
	if err != nil {
		return object.DeleteResult{}, err
	}
	if req.BypassGovernance, err = q.authorizeDelete(req.Key, req.Version); err != nil {
		return object.DeleteResult{}, err
	}
	if match := req.Precondition.IfMatch; len(match) > 0 && match[0] != "*" {
		if err := q.authorizeETag(req.Key); err != nil {
			return object.DeleteResult{}, err
		}
	}
	res, err := q.deleteVersion(req)
	if oerr.Is(err, oerr.ObjectLocked) {
		p := deletePermission(q.bucket, req.Key, req.Version)
		q.access.denials.add(&p, errors.New(apierr.From(err).Text()))
	}
	return res, err
}

func (o *deleteObjectXML) request(bucket string) (req *object.DeleteRequest, err error) {
	req = &object.DeleteRequest{Bucket: bucket, Key: o.Key}
	switch {
	case o.Key == "":
		return nil, apierr.Errorf(apierr.InvalidArgument, "An Object has no Key.")
	case o.LastModified != nil || o.Size != nil:
		return nil, apierr.Errorf(apierr.NotImplemented, "LastModifiedTime and Size in DeleteObjects are not implemented.")
	case o.VersionID != nil:
		if req.Version, err = parseVersionID(*o.VersionID); err != nil {
			return nil, err
		}
	}
	if err := checkKey(o.Key); err != nil {
		return nil, err
	}
	if o.ETag != nil {
		anyone, tags, err := parseETags("ETag", []string{*o.ETag})
		if err != nil {
			return nil, err
		}
		if req.Precondition.IfMatch = tags; anyone {
			req.Precondition.IfMatch = []string{"*"}
		}
	}
	return req, nil
}
