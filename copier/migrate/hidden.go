package migrate

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"objstore/copier"
)

const (
	maxHiddenKeys = 1_000_000 // of one bucket; their names are held in memory
	maxSearches   = 4         // at a time
	maxKeyDepth   = 512       // levels in 1,024 bytes
	indexFile     = "/xl.meta"
)

var errDeeper = copier.Permanentf("there are files at a deeper level")

// hiddenSearch finds the keys that MinIO serves but does not list.
//
// MinIO stores an object as a directory with a file xl.meta, and no listing enters such a directory.
// So a/b is hidden while a has a version in the same erasure set. But the admin API can match file
// names on the drives, and every hidden key is below a listed one. The search therefore asks for
// KEY/*/xl.meta and deeper files for all listed keys, many at a time. The answer is usually empty.
//
// The files only supply keys, version IDs and times. Whether a version exists is asked through S3.
type hiddenSearch struct {
	bucket   *copier.Bucket
	drives   []string // as they start the names of inspected files
	cover    patternCover
	requests *errgroup.Group

	mu struct {
		sync.Mutex
		keys map[string]bool
	}
}

// startHiddenSearch fails unless MinIO finds a known file by a pattern. The caller must call finish.
func startHiddenSearch(ctx context.Context, b *copier.Bucket) (*hiddenSearch, error) {
	s := &hiddenSearch{bucket: b, cover: patternCover{literal: len(b.Prefix)}}
	s.mu.keys = map[string]bool{}
	err := inspect(ctx, b.Store, ".minio.sys", "forma?.json", func(name string, _ io.Reader) error {
		if drive, ok := strings.CutSuffix(name, ".minio.sys/format.json"); ok {
			s.drives = append(s.drives, drive)
		}
		return nil
	})
	if err != nil || s.drives == nil {
		return nil, cmp.Or(err, errUnknownFormat)
	}
	s.requests, ctx = errgroup.WithContext(ctx)
	s.requests.SetLimit(maxSearches)
	s.cover.emit = func(pattern string) {
		s.requests.Go(func() error { return s.descend(ctx, pattern) })
	}
	return s, nil
}

// below searches below the next key of the listing.
func (s *hiddenSearch) below(key string) { s.cover.add(drivePath(key)) }

// descend searches one level at a time, because MinIO's ** misses paths with a backslash.
func (s *hiddenSearch) descend(ctx context.Context, pattern string) error {
	for range maxKeyDepth {
		pattern += "/*"
		if err := s.indexes(ctx, pattern, func(key string, _ io.Reader) error { return s.found(key) }); err != nil {
			return err
		}
		// The object's own data is one level higher, in KEY/UUID/part.1.
		err := inspect(ctx, s.bucket.Store, s.bucket.Bucket, pattern+"/*/*", func(name string, _ io.Reader) error {
			if _, inBucket := s.pathOf(name); inBucket {
				return errDeeper
			}
			return nil
		})
		if !errors.Is(err, errDeeper) {
			return err
		}
	}
	return errDeeper
}

func (s *hiddenSearch) found(key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.keys) == maxHiddenKeys && !s.mu.keys[key] {
		return copier.Permanentf("over %d keys are below other objects", maxHiddenKeys)
	}
	s.mu.keys[key] = true
	return nil
}

// finish returns the keys that were found, even with an error. Some may have been listed too.
func (s *hiddenSearch) finish() ([]string, error) {
	s.cover.flush()
	err := s.requests.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.mu.keys)), err
}

// indexes visits each drive's xl.meta of the objects that match a pattern, with the key as its name.
func (s *hiddenSearch) indexes(ctx context.Context, pattern string, visit fileVisitor) error {
	return inspect(ctx, s.bucket.Store, s.bucket.Bucket, pattern+indexFile, func(name string, content io.Reader) error {
		path, isIndex := strings.CutSuffix(name, indexFile)
		if !isIndex {
			return nil
		}
		key, inBucket := s.pathOf(path)
		if !inBucket {
			return copier.Permanentf("%q is on a drive that was offline when the search began", name)
		}
		if folder, ok := strings.CutSuffix(key, folderSuffix); ok {
			key = folder + "/"
		}
		return visit(key, content)
	})
}

// pathOf returns the path of an inspected file within the bucket.
func (s *hiddenSearch) pathOf(name string) (path string, inBucket bool) {
	for _, drive := range s.drives {
		if path, ok := strings.CutPrefix(name, drive+s.bucket.Bucket+"/"); ok {
			return path, true
		}
	}
	return "", false
}

// candidates returns the versions of a key that any drive has, oldest first.
func (s *hiddenSearch) candidates(ctx context.Context, key string) ([]copier.Version, error) {
	byID := map[string]copier.Version{}
	err := s.indexes(ctx, quoteGlob(drivePath(key)), func(_ string, content io.Reader) error {
		file, err := io.ReadAll(io.LimitReader(content, copier.MaxDocumentBytes)) // inline data follows the index
		if err != nil {
			return err
		}
		versions, err := parseVersionIndex(file)
		for _, v := range versions {
			if v.Modified.After(byID[v.ID].Modified) {
				byID[v.ID] = v
			}
		}
		return err
	})
	return slices.SortedFunc(maps.Values(byID), func(a, b copier.Version) int {
		return cmp.Or(a.Modified.Compare(b.Modified), cmp.Compare(a.ID, b.ID))
	}), err
}

// lookup returns the history of a key without a listing.
func (s *hiddenSearch) lookup(ctx context.Context, key string) (versions []copier.Version, err error) {
	candidates, err := s.candidates(ctx, key)
	if err != nil {
		return nil, err
	}
	for _, v := range candidates {
		if !s.bucket.Versioned {
			v.ID = ""
		}
		h, err := s.bucket.Head(ctx, s.bucket.At(key, v), 0)
		switch status := copier.Response(err).StatusCode; {
		case status == http.StatusNotFound: // removed, or left on a drive that needs healing
			continue
		case status == http.StatusMethodNotAllowed:
			v.Marker, err = true, nil
		case err == nil:
			v.ETag = copier.ETagOf(h)
			v.Size, err = strconv.ParseInt(h.Get("Content-Length"), 10, 64)
		}
		if err != nil {
			return nil, err
		}
		versions = append(versions, v)
	}
	return versions, nil
}
