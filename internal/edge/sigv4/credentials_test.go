package sigv4

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// issuer numbers its access keys, which last an hour.
type issuer struct {
	calls int
	err   error
	takes time.Duration
}

func (i *issuer) fetch(ctx context.Context) (Credentials, error) {
	i.calls++
	<-time.After(i.takes)
	return Credentials{AccessKey: fmt.Sprint(i.calls), SecretKey: "s", Expires: time.Now().Add(time.Hour)}, errors.Join(i.err, ctx.Err())
}

func expectKey(t *testing.T, s *Source, want string) *Identity {
	t.Helper()
	id, err := s.Current(t.Context())
	if (err != nil) != (want == "") || (err == nil && id.AccessKey != want) {
		t.Errorf("got %+v, %v; expected the key %q", id, err, want)
	}
	return id
}

func TestCredentialsAreRefreshedEarlyAndOutliveTheirIssuer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i, down := &issuer{takes: time.Millisecond}, errors.New("down")
		s := NewSource("region", Credentials{}, i.fetch)
		for _, step := range []struct {
			after time.Duration
			err   error
			key   string
		}{
			{0, nil, "1"}, {54 * time.Minute, nil, "1"}, {time.Minute, nil, "1"}, {0, nil, "2"},
			{56 * time.Minute, down, "2"}, {4 * time.Minute, down, ""}, {0, nil, ""}, {fetchPause, nil, "5"},
		} {
			<-time.After(step.after)
			i.err = step.err
			expectKey(t, s, step.key)
			<-time.After(i.takes)
			synctest.Wait()
		}
	})
}

func TestOneCallerFetchesForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSource("region", Credentials{}, (&issuer{takes: time.Second}).fetch)
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := s.Current(cancelled); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled caller got %v", err)
		}
		go expectKey(t, s, "1")
		expectKey(t, s, "1")

		<-time.After(56 * time.Minute)
		go expectKey(t, s, "1")
		synctest.Wait()
		id := expectKey(t, s, "1") // does not wait for the refresh
		for _, want := range []string{"2", "3"} {
			if id = s.Replace(t.Context(), id); id == nil || id.AccessKey != want {
				t.Fatalf("replaced by %+v, expected the key %s", id, want)
			}
		}
		if s.Replace(t.Context(), id) != nil {
			t.Error("refusals caused two fetches without a pause")
		}
	})
}

func TestAFetchOutlivesTheDeadlineOfItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSource("region", Credentials{}, (&issuer{takes: 500 * time.Millisecond}).fetch)
		short := func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			t.Cleanup(cancel)
			return ctx
		}
		expectKey(t, s, "1")
		<-time.After(56 * time.Minute)
		ctx := short()
		if _, err := s.Current(ctx); err != nil || ctx.Err() != nil {
			t.Fatalf("a caller with valid credentials got %v, and its context %v", err, ctx.Err())
		}
		<-time.After(time.Second)
		if id := s.Replace(short(), expectKey(t, s, "2")); id != nil {
			t.Errorf("got %+v before the issuer answered", id)
		}
		<-time.After(time.Second)
		expectKey(t, s, "3")
	})
}
