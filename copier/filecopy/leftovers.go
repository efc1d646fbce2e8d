package filecopy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"objstore/copier/unfinished"
	"objstore/internal/base/parallel"
)

const uploadsPerPage = 1000

// Selection chooses unfinished uploads.
type Selection struct {
	Idle  time.Duration // An upload that has stored a part more recently is skipped.
	Abort bool          // The chosen uploads are aborted.
}

// Outcome is what became of an unfinished upload.
type Outcome struct {
	unfinished.Upload

	Chosen bool  // It has been idle for long enough.
	Err    error // It could not be measured or aborted.
}

// ParseURL reads s3://BUCKET or s3://BUCKET/PATH.
func ParseURL(text string) (Paths, error) {
	if !s3URL.MatchString(text) {
		return Paths{}, fmt.Errorf("%q does not have the form s3://BUCKET or s3://BUCKET/FOLDER", text)
	}
	return ParsePaths(text, ".")
}

// VisitUploads reports the unfinished uploads of a key or folder, in the order of their keys.
func VisitUploads(ctx context.Context, paths Paths, o Options, choose Selection, visit func(Outcome)) error {
	o.Client.HTTPOnly = true
	s, err := connect(ctx, paths, o)
	if err != nil {
		return err
	}
	defer s.close()
	bucket := unfinished.Bucket(s.callForUploads)
	// The store's clock has stamped the parts, and this machine's may differ from it by minutes.
	now, err := http.ParseTime(s.date)
	if err != nil {
		return fmt.Errorf("the store does not tell its time: %w", err)
	}
	for after, more := (unfinished.Upload{}), true; more; {
		var page []unfinished.Upload
		if page, more, err = bucket.List(ctx, paths.key, after, uploadsPerPage); err != nil {
			return fmt.Errorf("list the uploads of %q: %w", paths.url(paths.key), err)
		}
		if more {
			after = page[len(page)-1]
		}
		page = slices.DeleteFunc(page, func(u unfinished.Upload) bool {
			return u.Key != paths.key && !strings.HasPrefix(u.Key, asFolder(paths.key))
		})
		outcomes := make([]Outcome, len(page))
		parallel.For(len(page), o.Concurrency, func(i int) { outcomes[i] = choose.apply(ctx, bucket, page[i], now) })
		for _, outcome := range outcomes {
			if !errors.Is(outcome.Err, unfinished.ErrGone) && (outcome.Err == nil || ctx.Err() == nil) {
				visit(outcome)
			}
		}
	}
	return ctx.Err()
}

func (s Selection) apply(ctx context.Context, bucket unfinished.Bucket, u unfinished.Upload, now time.Time) Outcome {
	err := bucket.Measure(ctx, &u)
	chosen := err == nil && (s.Idle == 0 || now.Sub(u.Active) >= s.Idle)
	if chosen && s.Abort {
		err = bucket.Abort(ctx, &u)
	}
	return Outcome{u, chosen, err}
}

func (s *store) callForUploads(ctx context.Context, method, key string, query url.Values) ([]byte, error) {
	document, err := s.call(ctx, s.data, method, key, query, nil)
	switch {
	case code(err) == "NoSuchUpload":
		return nil, unfinished.ErrGone
	case err != nil:
		return nil, errors.New(describe(err))
	}
	return document, nil
}
