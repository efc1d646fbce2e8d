package copier

import (
	"context"
	"encoding/xml"
	"errors"
	"net/http"
	"net/url"

	"objstore/internal/edge/bucketid"
	"objstore/metadata"
)

// Identity returns a value for metadata.ReplicationState.Destination, which is at most a minute old.
// Its errors are those of Sync.
func (r *Replicator) Identity(ctx context.Context) (string, error) {
	s, err := r.load(ctx)
	if err != nil {
		return "", err
	}
	return s.identity, nil
}

// Identify is Identity without a Replicator. It always asks the store, and fails unless that has
// described the bucket. objstore takes one request for that, and other stores three.
func Identify(ctx context.Context, e Endpoint, bucket string) (string, error) {
	store, err := openReplicating(ErrDestination, e, true)
	if err != nil {
		return "", err
	}
	defer store.Close()
	h, err := store.describe(ctx, bucket)
	if Transient(err) {
		return "", err
	}
	if err != nil || h.Get(statedProbeHeader) == "" { // HEAD has no error code, and a proxy may have answered
		var versioning Element
		switch cause := store.Decode(ctx, Address{Bucket: bucket}, "versioning", &versioning); {
		case cause != nil:
			return "", explain(needs(cause, "s3:GetBucketVersioning"))
		case err != nil:
			return "", explain(needs(err, "s3:ListBucket"))
		case versioning.XMLName.Local != "VersioningConfiguration":
			return "", Permanentf("the answer is not that of an S3 store; check the target's address")
		case versioning.Child("Status").Text != Enabled:
			return "", errUnversioned
		}
	}
	return store.bucketIdentity(ctx, bucket, h, Transient)
}

// StoreFailed reports whether an error of Identify is likely to be the same for the store's other buckets.
func StoreFailed(err error) bool {
	code := Response(err).Code
	return unanswered(err) || code == "InvalidAccessKeyId" || code == "SignatureDoesNotMatch"
}

func unanswered(err error) bool { return Transient(err) && Response(err).StatusCode == 0 }

// Gone reports whether an error says that the destination's bucket does not exist.
func Gone(err error) bool { return Response(err).Code == "NoSuchBucket" && !errors.Is(err, ErrSource) }

// bucketIdentity takes the headers from describe. In other stores, the bucket's creation time serves,
// if the key may see it. A failure to read it leaves the identity unknown, unless that is fatal.
func (s *Store) bucketIdentity(ctx context.Context, bucket string, h http.Header, fatal func(error) bool) (string, error) {
	if peer := bucketid.Parse(h.Get(bucketid.Header)); peer.ID != "" {
		return peer.Generation(), nil
	}
	doc, _, err := s.Send(ctx, Call{Method: http.MethodGet, Query: url.Values{"prefix": {bucket}}})
	if fatal(err) {
		return "", err
	}
	var list struct {
		Buckets []struct{ Name, CreationDate string } `xml:"Buckets>Bucket"`
	}
	if err == nil && xml.Unmarshal(doc, &list) == nil {
		for _, b := range list.Buckets {
			if b.Name == bucket {
				return Digest(b.CreationDate), nil
			}
		}
	}
	return metadata.DestinationUnknown, nil
}

// Served lists one page of the keys that the destination serves below a prefix, after a key.
func (r *Replicator) Served(ctx context.Context, prefix, after string) (keys []string, more bool, err error) {
	query := url.Values{"list-type": {"2"}, "prefix": {prefix}, "encoding-type": {"url"}}
	if after != "" {
		query.Set("start-after", after)
	}
	for range maxEmptyPages {
		doc, _, err := r.dst.Send(ctx, Call{Method: http.MethodGet, To: Address{Bucket: r.cfg.DestinationBucket}, Query: query})
		if err != nil {
			return nil, false, unavailable(needs(err, "s3:ListBucket"))
		}
		var page struct {
			XMLName               xml.Name `xml:"ListBucketResult"`
			IsTruncated           bool
			NextContinuationToken string
			Contents              []struct{ Key string }
		}
		if err := xml.Unmarshal(doc, &page); err != nil {
			return nil, false, unavailable(r.dst.Wrap(err))
		}
		for _, o := range page.Contents {
			key, err := url.QueryUnescape(o.Key)
			if err != nil {
				return nil, false, unavailable(r.dst.Wrap(err))
			}
			if key > after {
				keys = append(keys, key)
			}
		}
		if keys != nil || !page.IsTruncated {
			return keys, page.IsTruncated, nil
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
	return nil, false, unavailable(r.dst.Wrap(errors.New("its listing does not advance")))
}

// maxEmptyPages bounds a listing of a store that returns empty pages while it skips delete markers.
const maxEmptyPages = 10_000
