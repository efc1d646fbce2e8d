package s3

import (
	"objstore/metadata"
	"objstore/object"
)

const (
	partBytes = 512                   // a part in memory, with its blob and checksum
	fewParts  = slotBytes / partBytes // a request slot covers this many
)

// atMost cuts a selection down to about this many parts. All parts but the last have MinPartSize.
func atMost(count int64, parts metadata.PartSelection) metadata.PartSelection {
	switch parts.By {
	case metadata.SelectAll:
		return metadata.PartSelection{By: metadata.SelectPositions, Count: count}
	case metadata.SelectBytes, metadata.SelectSuffix:
		count *= MinPartSize
	}
	parts.Count = min(parts.Count, count)
	return parts
}

// open opens the version that the request addresses, with at least the selected parts, and authorizes it. A list of
// 10,000 parts takes 5 MiB, so it asks for a few first. If there are more, it holds memory for them and starts again.
func (q *request) open(withBody bool, parts metadata.PartSelection) (*object.Object, error) {
	few := atMost(fewParts, parts)
	obj, err := q.openSelected(withBody, few)
	if err != nil {
		return nil, err
	}
	complete := obj.Size-few.Start <= few.Count || obj.Omitted == metadata.OmittedParts{}
	if few.By == metadata.SelectPositions {
		complete = int64(obj.PartCount())-few.Start <= few.Count || obj.Omitted.After == 0
	}
	bytes := int64(obj.PartCount()) * partBytes
	if complete || few == parts {
		if bytes = int64(min(len(obj.Parts), fewParts)) * partBytes; q.tryHold(bytes) {
			return obj, nil
		}
	}
	obj.Close()
	if err := q.hold(bytes); err != nil {
		return nil, err
	}
	if obj, err = q.openSelected(withBody, parts); err == nil {
		q.shrink(int64(len(obj.Parts)) * partBytes)
	}
	return obj, err
}

func (q *request) openSelected(withBody bool, parts metadata.PartSelection) (*object.Object, error) {
	id, err := q.versionID()
	if err != nil {
		return nil, err
	}
	obj, err := q.openVersion(q.bucket, q.key, id, withBody, parts)
	if err != nil {
		q.setDeleteMarker(err)
		return nil, err
	}
	if err := q.authorizeOpened(q.bucket, &obj.Version); err != nil {
		obj.Close()
		return nil, err
	}
	return obj, nil
}

// stat is open for a handler that needs neither the body nor the parts.
func (q *request) stat() (*metadata.Version, error) {
	obj, err := q.open(false, metadata.PartSelection{By: metadata.SelectNone})
	if err != nil {
		return nil, err
	}
	obj.Close()
	return &obj.Version, nil
}

// needObject fails unless the request's version exists. It sets x-amz-version-id.
func (q *request) needObject() error {
	v, err := q.stat()
	if err == nil {
		q.setVersionID(v)
	}
	return err
}

// openForRead opens the object with the parts that a GET or HEAD needs. part is the partNumber, or 0.
func (q *request) openForRead(body bool, part int) (*object.Object, error) {
	ranges := q.r.Header["Range"]
	switch {
	case part > 0:
		return q.open(body, metadata.PartSelection{By: metadata.SelectPositions, Start: int64(part - 1), Count: 1})
	case !body:
		return q.open(false, metadata.PartSelection{By: metadata.SelectNone})
	case len(ranges) != 1:
		return q.open(true, metadata.PartSelection{})
	}
	obj, err := q.open(true, rangeSelection(ranges[0]))
	if err != nil || rangeStillValid(q.r.Header, &obj.Version) || obj.HasPartsFor(0, obj.Size) {
		return obj, err
	}
	// If-Range failed, so the response is the whole object. Start again and use nothing from the first answer, because
	// the key may have been overwritten in between.
	obj.Close()
	q.shrink(0)
	return q.open(true, metadata.PartSelection{})
}
