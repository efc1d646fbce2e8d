package copier

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/retry"
	"objstore/metadata"
)

const (
	probeName     = ".objstore-replication-probe-"
	probeIDLength = 16
	// probeRetention takes the place of a bucket's default. It ends soon, so that the probe's object
	// can be removed even without the right to bypass it.
	probeRetention      = 5 * time.Second
	probeCleanupTimeout = 20 * time.Second
)

// isProbe recognizes the history of a Probe's object, which a rule in the other direction must not copy.
func isProbe(key string, history []*entry) bool {
	return strings.HasSuffix(key[:max(0, len(key)-probeIDLength)], probeName) &&
		!slices.ContainsFunc(history, func(e *entry) bool { return !e.Marker && e.Size != int64(len(probeName)) })
}

// Check fails unless an S3 store answers at the endpoint, and knows the key. The key needs no rights.
func Check(ctx context.Context, e Endpoint) error {
	s, err := openReplicating(ErrDestination, e, true)
	if err != nil {
		return err
	}
	defer s.Close()
	doc, header, err := s.Send(ctx, Call{Method: http.MethodGet})
	var root struct{ XMLName xml.Name }
	switch r := Response(err); {
	case r.Code == "AccessDenied":
		return nil
	case err == nil && (xml.Unmarshal(doc, &root) != nil || root.XMLName.Local != "ListAllMyBucketsResult"):
		return fmt.Errorf("the answer is %.50q, and not that of an S3 store; check the port", header.Get("Content-Type"))
	case r.Code == "" && !Transient(err) && r.StatusCode >= http.StatusBadRequest:
		return fmt.Errorf("%w, which is not the answer of an S3 store; check the scheme and the port", err)
	}
	return explain(err)
}

func redirected(err error) bool { return Response(err).StatusCode/100 == 3 }

// explain adds the fix to a refusal that the target's settings can cause.
func explain(err error) error {
	fix := map[string]string{
		"InvalidAccessKeyId":           "the access key is unknown or disabled there",
		"SignatureDoesNotMatch":        "the secret key is wrong",
		"AuthorizationHeaderMalformed": "check the target's region",
		"NoSuchBucket":                 "create the bucket there, with versioning",
	}[Response(err).Code]
	if redirected(err) {
		fix = "redirects are not followed; give the target the store's own address and region"
	}
	if fix == "" || errors.Is(err, ErrSource) {
		return err
	}
	return fmt.Errorf("%w (%s)", err, fix)
}

// needs names the rights that a denied request takes.
func needs(err error, rights string) error {
	if code := Response(err).Code; Denied(err) && (code == "AccessDenied" || code == "") {
		return fmt.Errorf("%w (the target's key needs %s)", err, rights)
	}
	return err
}

// Needs are what a replication rule requires of its destination.
type Needs struct {
	Prefix     string // the probe writes below it
	Markers    bool
	Locks      bool       // the source's bucket has object lock
	Encryption Encryption // the default of the source's bucket

	// InSource, unless nil, reports whether the source's bucket has a key now.
	InSource func(ctx context.Context, key string) (bool, error)
}

// Probe fails unless a bucket can be a destination. It tries each kind of request on a small
// object, which it then removes. Addresses and names do not identify a bucket, so that object also
// shows whether the destination is the source itself.
func Probe(ctx context.Context, e Endpoint, bucket string, n Needs) error {
	store, err := openReplicating(ErrDestination, e, false)
	if err != nil {
		return err
	}
	defer store.Close()
	s, err := loadDestination(ctx, store, bucket)
	switch {
	case err != nil:
		return explain(err)
	case n.Encryption.Algorithm != "" && store.URL.Scheme != "https":
		return errNeedsHTTPS
	}
	n.Locks = n.Locks && s.dst.Locking // otherwise each locked version is refused by itself
	name := probeName + rand.Text()[:probeIDLength]
	prefix := strings.ToValidUTF8(n.Prefix[:min(len(n.Prefix), metadata.MaxKeyLen-len(name))], "")
	p := &probe{Transfer: s.newTransfer(prefix + name), Needs: n}
	if err := p.checkCleanup(ctx); err != nil {
		return err
	}
	err = p.checkWrites(ctx)
	if left := p.cleanUp(ctx); left != nil {
		err = errors.Join(err, fmt.Errorf("remove the test object %q: %w", p.Key, left))
	}
	return err
}

type probe struct {
	*Transfer
	Needs
	clockOffset time.Duration // by which the destination's clock is at least ahead
}

// checkCleanup tries the rights that cleaning up takes, before there is anything to leave behind.
func (p *probe) checkCleanup(ctx context.Context) error {
	if _, err := p.Dst.Lookup(ctx, p.Key); err != nil {
		return needs(err, "s3:ListBucketVersions")
	}
	if err := p.Dst.AbortMarked(ctx, p.Key, func(string) bool { return false }); err != nil {
		return needs(err, "s3:ListBucketMultipartUploads")
	}
	at, noUpload := p.Dst.At(p.Key, Version{}), url.Values{"uploadId": {"none"}}
	for _, method := range []string{http.MethodGet, http.MethodDelete} {
		if _, _, err := p.Dst.Send(ctx, Call{Method: method, To: at, Query: noUpload}); Denied(err) || Transient(err) {
			return needs(err, "s3:ListMultipartUploadParts and s3:AbortMultipartUpload")
		}
	}
	if err := p.delete(ctx, Version{ID: NullVersion}, nil); err != nil && !Outdated(err) {
		return needs(err, "s3:DeleteObjectVersion")
	}
	if now, err := http.ParseTime(p.committed.Get("Date")); err == nil {
		p.clockOffset = time.Until(now)
	}
	return nil
}

// write stores the probe's object on top of an ETag, which is empty for none.
func (p *probe) write(ctx context.Context, current string) (Version, error) {
	h, rights := condition(current), "s3:PutObject and s3:PutObjectTagging"
	h.Set("X-Amz-Tagging", "probe=1")
	maps.Copy(h, p.DefaultEncryption.Header())
	if p.Locks || p.DefaultRetention {
		rights = "s3:PutObject, s3:PutObjectTagging and s3:PutObjectRetention"
		h.Set(modeHeader, governance)
		h.Set(untilHeader, time.Now().Add(p.clockOffset+probeRetention).UTC().Format(TimeLayout))
	}
	q := Call{Method: http.MethodPut, To: p.Dst.At(p.Key, Version{}), header: h}
	_, answer, err := p.Dst.Send(ctx, q.withDocument([]byte(probeName)))
	return Version{ID: answer.Get(versionHeader), ETag: ETagOf(answer)}, needs(err, rights)
}

func (p *probe) checkWrites(ctx context.Context) error {
	v, err := p.write(ctx, "")
	if err != nil {
		return err
	}
	if p.InSource != nil {
		if same, err := p.InSource(ctx, p.Key); err != nil || same {
			return cmp.Or(err, errors.New("the destination is the source bucket itself; choose another bucket or target"))
		}
	}
	if !p.randomETag(p.DefaultEncryption) && v.ETag != fmt.Sprintf("%x", md5.Sum([]byte(probeName))) {
		return errors.New("the destination's ETags are not MD5 sums; " +
			"if it encrypts all objects, set that as the default encryption of its bucket")
	}
	for _, wrong := range []string{"", strings.Repeat("0", 2*md5.Size)} {
		// A store that refuses a write before reading its body may drop the connection.
		err := p.Dst.retryBriefly(ctx, func() error {
			_, err := p.write(ctx, wrong)
			return err
		})
		if Response(err).StatusCode != http.StatusPreconditionFailed {
			return fmt.Errorf("replication needs conditional writes (If-Match and If-None-Match): %w",
				cmp.Or(err, errors.New("the destination ignores them; upgrade it")))
		}
	}
	if _, err := p.Dst.Head(ctx, p.Dst.At(p.Key, v), 0); err != nil {
		return needs(err, "s3:GetObjectVersion")
	}
	if err := p.checkAttributes(ctx, p.Dst.At(p.Key, v)); err != nil {
		return err
	}
	if e := p.encryptionFor(p.Encryption); e != p.DefaultEncryption { // write has tried the default
		if err := p.tryEncryption(ctx, e); err != nil {
			return err
		}
	}
	if p.Markers {
		return needs(p.CopyMarker(ctx, Version{}, v.ETag), "s3:DeleteObject")
	}
	return nil
}

func (p *probe) checkAttributes(ctx context.Context, at Address) error {
	if p.Locks || p.DefaultRetention {
		if err := p.Dst.SetAttributes(ctx, at, Attributes{Mode: governance, Hold: p.Locks}, Attributes{}); err != nil {
			return needs(err, "s3:PutObjectLegalHold, s3:PutObjectRetention and s3:BypassGovernanceRetention")
		}
		for _, subresource := range []string{"retention", "legal-hold"} {
			if _, err := p.Dst.Document(ctx, at, subresource); Denied(err) || Transient(err) {
				return needs(err, "s3:GetObjectRetention and s3:GetObjectLegalHold")
			}
		}
	}
	tags, err := p.Dst.Tags(ctx, at)
	if err == nil {
		err = cmp.Or(p.Dst.SetTags(ctx, at, tags), p.Dst.SetTags(ctx, at, nil))
	}
	return needs(err, "s3:GetObjectVersionTagging, s3:PutObjectVersionTagging and s3:DeleteObjectVersionTagging; "+
		`in MinIO, their names lack "Version"`)
}

// cleanUp removes the probe's versions, including those whose response was lost.
func (p *probe) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeCleanupTimeout)
	defer cancel()
	for {
		versions, err := p.Dst.Lookup(ctx, p.Key)
		for _, v := range versions {
			if p.delete(ctx, v, nil) != nil {
				err = cmp.Or(err, p.delete(ctx, v, http.Header{bypassHeader: {"true"}}))
			}
		}
		if err == nil || !retry.Pause(ctx, time.Second) {
			return err
		}
	}
}
