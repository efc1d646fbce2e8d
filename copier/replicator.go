package copier

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"objstore/internal/edge/bucketid"
)

const (
	// replicaHeader tells objstore that a write comes from replication; see Request.Relayed.
	replicaHeader = "X-Amz-Objstore-Replica"
	// replicaPrefix starts the Stamp.Source of replication. Those of migrate are hexadecimal.
	replicaPrefix = "r"

	settingsLifetime        = time.Minute
	suspectSettingsLifetime = time.Second // after a failure
	briefAttempts           = 3
	pageEntries             = 1000
)

// An error of Sync that is neither of these concerns only its key.
var (
	// ErrUnavailable means that other keys would fail too. With ErrSource, the source is the cause.
	ErrUnavailable = errors.New("unavailable")
	// ErrConflict means that the key has changed in both stores. No version was added.
	ErrConflict = errors.New("conflict")
)

// Config describes the replication of one bucket.
type Config struct {
	Source, Destination             Endpoint
	SourceBucket, DestinationBucket string

	Owner string // identifies the source's cluster and bucket, and is the same for every leader
	Term  uint64 // is higher for each new leader

	// Pace, unless nil, waits until that many bytes may be sent, at most 256 KiB. Calls are concurrent.
	Pace func(ctx context.Context, bytes int) error

	// Parts is the most parts that all calls of Sync together have in flight.
	Parts int
	// Borrow, unless nil, must grant a slot for each part in flight but one of each call. It does not wait.
	Borrow func() (release func(), ok bool)
}

// Replicator copies keys from one bucket to another. It is safe for concurrent use, with one call
// for each key at a time. It repeats only parts of uploads, and leaves other retries to its caller.
type Replicator struct {
	cfg         Config
	src, dst    *Store
	uploads     *Uploads
	longHistory *semaphore.Weighted // lets one key at a time hold more than a page of versions
	tails       tails
	loading     singleflight.Group
	settings    atomic.Pointer[settings]
}

// NewReplicator sends no request.
func NewReplicator(cfg Config) (*Replicator, error) {
	src, err := openReplicating(ErrSource, cfg.Source, true)
	if err != nil {
		return nil, err
	}
	dst, err := openReplicating(ErrDestination, cfg.Destination, false)
	if err != nil {
		src.Close()
		return nil, err
	}
	r := &Replicator{cfg: cfg, src: src, dst: dst, uploads: NewUploads(cfg.Parts), longHistory: semaphore.NewWeighted(1)}
	r.uploads.borrow = cfg.Borrow
	return r, nil
}

func openReplicating(name error, e Endpoint, readOnly bool) (*Store, error) {
	e.URL, e.Region = strings.TrimSuffix(e.URL, "/"), cmp.Or(e.Region, defaultRegion)
	s := &Store{name: name, replicating: true}
	return s, s.open(context.Background(), e, readOnly)
}

// Close closes the idle connections, except those of an Endpoint.Transport.
func (r *Replicator) Close() {
	r.src.Close()
	r.dst.Close()
}

// Sync copies what the destination lacks of a key. If it returns nil, each version that the source
// had at the call has been copied with its tags and locks, or was reported in Result.Skipped.
func (r *Replicator) Sync(ctx context.Context, q Request) (Result, error) {
	s, err := r.load(ctx)
	if err != nil {
		return Result{}, err
	}
	answered := time.Since(s.loaded) < suspectSettingsLifetime
	k := &keySync{Request: q, replicator: r, settings: s, transfer: s.newTransfer(q.Key)}
	if r.cfg.Pace != nil {
		k.transfer.OnRead = r.cfg.Pace
	}
	err = k.run(ctx)
	if errors.Is(err, ErrOverwrites) {
		return k.result, err
	}
	r.settleUploads(ctx, k.transfer, err)
	if err == nil || errors.Is(err, ErrConflict) {
		return k.result, err
	}
	s.suspect.Store(true)
	if ctx.Err() != nil || affectsAllKeys(err) {
		k.result.Answered = answered && lostInTransit(err) && !errors.Is(err, errInterrupted)
		err = unavailable(err)
	}
	return k.result, err
}

func (s *settings) newTransfer(key string) *Transfer {
	return &Transfer{WriteRules: s.rules, Src: &s.src, Dst: &s.dst, Key: key, Wrote: map[string]Attributes{},
		OnChange: func(string) {}, OnRead: func(context.Context, int) error { return nil }}
}

func unavailable(err error) error {
	if err == nil || errors.Is(err, ErrUnavailable) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, explain(err))
}

// affectsAllKeys is false for what one damaged object can cause: a failed read of the source, or
// status 500. If the whole store fails in that way, the next load of the settings shows it.
func affectsAllKeys(err error) bool {
	r := Response(err)
	switch r.Code {
	case "NoSuchBucket", "InvalidAccessKeyId", "ExpiredToken", "RequestTimeTooSkewed", "AuthorizationHeaderMalformed":
		return true
	}
	return !errors.Is(err, ErrSource) && ((Transient(err) && r.StatusCode != http.StatusInternalServerError) ||
		redirected(err) || r.StatusCode == http.StatusInsufficientStorage)
}

// lostInTransit is true for a transient failure in which the store does not say that it is busy.
func lostInTransit(err error) bool {
	status := Response(err).StatusCode
	return Transient(err) && status != http.StatusTooManyRequests && status != http.StatusServiceUnavailable
}

func (r *Replicator) load(ctx context.Context) (*settings, error) {
	if s := r.settings.Load(); s != nil {
		if age := time.Since(s.loaded); age < suspectSettingsLifetime || (age < settingsLifetime && !s.suspect.Load()) {
			return s, nil
		}
	}
	s, err, _ := r.loading.Do("", func() (any, error) {
		s, err := loadDestination(ctx, r.dst, r.cfg.DestinationBucket)
		if err != nil {
			return nil, err
		}
		if s.peer.ID == bucketid.Of(r.cfg.Owner) {
			return nil, Permanentf("the destination is the source bucket itself; check the target's address, and where its name leads")
		}
		s.src = Bucket{Store: r.src, Bucket: r.cfg.SourceBucket}
		if _, _, err := s.src.Load(ctx); err != nil {
			return nil, err
		}
		s.rules.SourceID = (replicaPrefix + Digest(r.cfg.Owner))[:IDLength]
		s.rules.UploadMark = r.uploadMark(r.cfg.Term)
		s.rules.Adopts = r.ownMarks()
		s.rules.Uploads = r.uploads
		s.loaded = time.Now()
		r.settings.Store(s)
		return s, nil
	})
	if err != nil {
		return nil, unavailable(err)
	}
	return s.(*settings), nil
}

// Absent reports for each of some sorted keys whether the destination has no version or marker of
// it, which allows Request.Fresh. It lists one page, and keys beyond that count as present.
func (r *Replicator) Absent(ctx context.Context, keys []string) ([]bool, error) {
	absent := make([]bool, len(keys))
	if len(keys) < 2 {
		return absent, nil
	}
	// A listing starts after a key, so the first one stays unknown.
	doc, _, err := r.dst.Send(ctx, Call{Method: http.MethodGet, To: Address{Bucket: r.cfg.DestinationBucket},
		Query: url.Values{"versions": {""}, "key-marker": {keys[0]}, "encoding-type": {"url"}}})
	if Transient(err) {
		return absent, unavailable(err)
	}
	var page struct {
		XMLName               xml.Name `xml:"ListVersionsResult"`
		IsTruncated           bool
		Version, DeleteMarker []struct{ Key string }
	}
	if err != nil || xml.Unmarshal(doc, &page) != nil {
		return absent, nil // the store may refuse this marker; Sync reports any other cause
	}
	listed, last := map[string]bool{}, ""
	for _, e := range slices.Concat(page.Version, page.DeleteMarker) {
		key, err := url.QueryUnescape(e.Key)
		if err != nil {
			return absent, r.dst.Wrap(err)
		}
		listed[key], last = true, max(last, key)
	}
	for i, key := range keys {
		absent[i] = key > keys[0] && !listed[key] && (!page.IsTruncated || key < last)
	}
	return absent, nil
}
