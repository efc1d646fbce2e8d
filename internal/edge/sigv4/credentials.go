package sigv4

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// TokenHeader carries a session token. It has to be signed.
const TokenHeader = "x-amz-security-token"

const (
	refreshMargin = 5 * time.Minute // before the expiry; at most half of the lifetime
	fetchPause    = time.Second     // after a failed fetch, and between fetches for refusals
	fetchTimeout  = 30 * time.Second
)

// Credentials are an access key with its secret and, if they are temporary, their session token.
type Credentials struct {
	AccessKey, SecretKey, SessionToken string
	Expires                            time.Time // zero is never
}

// Identity signs with one set of credentials. It never changes.
type Identity struct {
	*Signer
	Credentials
}

// Source caches the credentials that S3 requests are signed with. Safe for concurrent use.
//
// A job outlives its temporary credentials, and their issuer may be slow or down for a while. So
// one goroutine fetches new ones well before the expiry, while callers keep using the old ones.
// A failed fetch is an error only when no valid credentials are left.
type Source struct {
	region   string
	fetch    func(context.Context) (Credentials, error) // nil: fixed
	fetching chan struct{}                              // holds a token during a fetch
	state    atomic.Pointer[sourceState]
	replaced time.Time // the last fetch for a refusal; guarded by fetching

	ctx    context.Context // of fetches
	cancel context.CancelFunc
}

type sourceState struct {
	identity  *Identity // nil before the first successful fetch
	err       error     // of the last fetch
	refreshAt time.Time // zero is never
}

func (s *sourceState) due() bool { return s == nil || passed(s.refreshAt) }

func (s *sourceState) valid() bool {
	return s != nil && s.identity != nil && !passed(s.identity.Expires)
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// NewSource returns a Source that calls fetch, one call at a time, or uses fixed if fetch is nil.
func NewSource(region string, fixed Credentials, fetch func(context.Context) (Credentials, error)) *Source {
	s := &Source{region: region, fetch: fetch, fetching: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if fetch == nil {
		s.state.Store(&sourceState{identity: s.identify(fixed)})
	}
	return s
}

// Close cancels a fetch in progress and waits for it.
func (s *Source) Close() {
	s.cancel()
	s.fetching <- struct{}{}
	s.unlock()
}

func (s *Source) identify(c Credentials) *Identity {
	return &Identity{New(c.AccessKey, c.SecretKey, s.region, "s3"), c}
}

// Current returns the identity to sign with now.
func (s *Source) Current(ctx context.Context) (*Identity, error) {
	state := s.state.Load()
	if state.due() {
		s.update(ctx, !state.valid(), func() {
			if s.state.Load().due() {
				s.refreshLocked()
			}
		})
		state = s.state.Load()
	}
	switch {
	case state.valid():
		return state.identity, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case state.err != nil:
		return nil, state.err
	}
	return state.identity, nil // fetched just now, so the server's clock decides on the expiry
}

// Replace returns another identity for one that a server has refused, or nil if there is none.
func (s *Source) Replace(ctx context.Context, refused *Identity) *Identity {
	if s.fetch == nil {
		return nil
	}
	s.update(ctx, true, func() {
		if s.state.Load().identity == refused && time.Since(s.replaced) >= fetchPause {
			s.refreshLocked()
			s.replaced = time.Now()
		}
	})
	if current := s.state.Load().identity; current.Credentials != refused.Credentials {
		return current
	}
	return nil
}

// RefusesCredentials reports whether newer credentials might avoid an S3 error code.
func RefusesCredentials(code string) bool {
	switch code {
	case "ExpiredToken", "InvalidToken", "InvalidAccessKeyId", "SignatureDoesNotMatch":
		return true
	}
	return false
}

// update runs task under the lock in a goroutine, so that ctx limits only the wait for it. Without
// wait, it returns at once, and skips the task if another is running.
func (s *Source) update(ctx context.Context, wait bool, task func()) {
	if !s.lock(ctx, wait) {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer s.unlock()
		task()
	}()
	if wait {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

func (s *Source) lock(ctx context.Context, wait bool) bool {
	select {
	case s.fetching <- struct{}{}:
		return true
	default:
		if !wait {
			return false
		}
	}
	select {
	case s.fetching <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *Source) unlock() { <-s.fetching }

func (s *Source) refreshLocked() {
	limited, cancel := context.WithTimeout(s.ctx, fetchTimeout)
	defer cancel()
	c, err := s.fetch(limited)
	if err == nil && (c.AccessKey == "" || c.SecretKey == "") {
		err = errors.New("the access key or the secret key is empty")
	}
	next := &sourceState{}
	if err == nil {
		next.identity = s.identify(c)
		if !c.Expires.IsZero() {
			left := max(0, time.Until(c.Expires))
			next.refreshAt = time.Now().Add(max(left-refreshMargin, left/2, fetchPause))
		}
	} else {
		next.err, next.refreshAt = fmt.Errorf("fetch credentials: %w", err), time.Now().Add(fetchPause)
		if old := s.state.Load(); old != nil {
			next.identity = old.identity
		}
	}
	s.state.Store(next)
}
