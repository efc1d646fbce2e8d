package s3

import (
	"context"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// newEncryption returns what the request asks for a new object, and what the object will get.
// The engine must be given asked, so that it notices a default that changes meanwhile.
func (q *request) newEncryption() (asked, resolved object.Encryption, err error) {
	if asked, err = parseEncryption(q.r); err != nil {
		return asked, asked, err
	}
	if asked.KeyName != "" {
		// Every writer gets the bucket's own key without naming it, and tools repeat it when they copy.
		usual, err := q.h.deps.Engine.ResolveEncryption(q.ctx(), q.bucket, object.Encryption{})
		if err == nil && usual.KeyName != asked.KeyName {
			err = q.authorizeKey(asked.KeyName)
		}
		if err != nil {
			return asked, resolved, err
		}
	}
	resolved, err = q.h.deps.Engine.ResolveEncryption(q.ctx(), q.bucket, asked)
	if asked.Mode == metadata.SSEC && oerr.Is(err, oerr.PermissionDenied) {
		err = apierr.Errorf(apierr.AccessDenied,
			"Access Denied: this bucket blocks uploads with customer keys (SSE-C). Use SSE-S3 or SSE-KMS.")
	}
	return asked, resolved, err
}

// authorizeKey fails unless the caller may name a master key.
func (q *request) authorizeKey(name string) error {
	if name == "" || name == sse.DefaultKeyName {
		return nil
	}
	if err := q.h.deps.KeyGrants.MayUseKey(q.ctx(), q.grant.Identity, name); !oerr.Is(err, oerr.PermissionDenied) {
		return err
	}
	return apierr.Errorf(apierr.AccessDenied,
		"Access Denied: you may not use the KMS key %q. Check its name, or ask an administrator to grant it.", name)
}

// uploadKey returns the customer key of a part or a completion, or nil. Some clients repeat the
// headers of SSE-S3 or SSE-KMS there, which is accepted if the upload is encrypted that way.
func (q *request) uploadKey() (*sse.Key, error) {
	asked, err := parseEncryption(q.r)
	if err != nil || sseAlgorithm(asked.Mode) == "" {
		return asked.CustomerKey, err
	}
	actual, err := q.uploadEncryption()
	if err == nil && (asked.Mode != actual.Mode || (asked.KeyName != "" && asked.KeyName != actual.KeyName)) {
		err = invalidHeader(sseHeader, "omitted here, or ask for the algorithm and key of CreateMultipartUpload")
	}
	return nil, err
}

// uploadEncryption looks up how the request's upload is encrypted, which never changes. A repeated
// completion finds no open upload and stores nothing, so the object stands in for the upload.
func (q *request) uploadEncryption() (*metadata.Encryption, error) {
	if q.access.upload != nil {
		return q.access.upload, nil
	}
	id, err := q.uploadID()
	if err != nil {
		return nil, err
	}
	open, err := q.h.deps.Engine.ListParts(q.ctx(), q.bucket, q.key, id, 0, 1)
	found := open.Upload.Encryption
	if oerr.Is(err, oerr.NoSuchUpload) && q.op.name == "CompleteMultipartUpload" {
		obj, openErr := q.openVersion(q.bucket, q.key, metadata.VersionID{}, false, metadata.PartSelection{By: metadata.SelectNone})
		if openErr == nil {
			obj.Close()
			found = obj.Encryption
		}
		if !isAbsent(openErr) {
			err = openErr
		}
	}
	if err == nil {
		q.access.upload = &found
	}
	return q.access.upload, err
}

// reconsiderUpload takes the decision on a part or a completion. An upload does not record which
// headers created it, and a policy may forbid them in order to force the bucket's default. So a
// denial is tried again with each shorter set of headers that gives the same encryption.
func (q *request) reconsiderUpload(p permission, decision error) error {
	actual := q.access.upload
	for _, mode := range [...]metadata.EncryptionMode{metadata.Unencrypted, metadata.SSEKMS} {
		if !actual.Mode.UsesKMS() || !oerr.Is(decision, oerr.PermissionDenied) {
			break
		}
		resolved, err := q.h.deps.Engine.ResolveEncryption(q.ctx(), q.bucket, object.Encryption{Mode: mode})
		if err != nil {
			return err
		}
		if resolved.Mode == actual.Mode && resolved.KeyName == actual.KeyName {
			p.upload = &metadata.Encryption{Mode: mode}
			decision = q.decide(&p)
		}
	}
	return decision
}

// uploadError translates the error of a part or a completion. As in AWS, a wrong customer key is
// 400 there, and 403 on a read.
func uploadError(err error) error {
	if oerr.Is(err, oerr.WrongCustomerKey) {
		return &apierr.Error{Code: apierr.InvalidRequest, Detail: apierr.From(err).Text(), Err: err}
	}
	return err
}

// unlock checks a read's customer key, and fetches the key for a body or checksums that the
// response will show. Other reads work while the KMS is down.
func (q *request) unlock(obj *object.Object, body, checksums bool) error {
	if headerValue(q.r.Header, sseHeader) != "" && obj.Encryption.Encrypted() { // releases ignored it
		return invalidHeader(sseHeader, "omitted when reading")
	}
	key, err := ownKeyHeaders.parse(q.r)
	switch mode := obj.Encryption.Mode; {
	case err != nil:
		return err
	case key != nil && mode != metadata.SSEC:
		return apierr.Errorf(apierr.InvalidRequest,
			"The encryption parameters are not applicable to this object. Read it without a customer key.")
	case key == nil && mode == metadata.SSEC:
		q.setEncryption(&obj.Encryption) // the response to a HEAD has no message
		return apierr.Errorf(apierr.InvalidRequest, "The object was stored using a form of Server Side Encryption. "+
			"The correct parameters must be provided to retrieve the object. Send its customer key (SSE-C).")
	case obj.Unlock != nil && (body || mode == metadata.SSEC || (checksums && mode.Opaque())):
		return q.unlockInTime(func(ctx context.Context) error { return obj.Unlock(ctx, key, checksums) })
	}
	return nil
}

// unlockParts reveals the checksums that a client needs to resume an upload. Without its customer
// key, an upload is listed without them.
func (q *request) unlockParts(list *object.ListPartsResult, key *sse.Key) error {
	needsKMS := list.Upload.Encryption.Mode == metadata.SSEKMS && list.Upload.Algorithm != 0
	if list.Unlock == nil || (key == nil && !needsKMS) {
		return nil
	}
	return uploadError(list.Unlock(q.ctx(), key))
}
