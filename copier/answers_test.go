package copier

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"objstore/internal/edge/sigv4"
)

const (
	webPage      = "<!DOCTYPE html>\n<html><body>Back soon</body></html>"
	lateError    = `<?xml version="1.0" encoding="UTF-8"?>` + "\n \n<Error><Code>InternalError</Code><Message>try again</Message></Error>"
	noSuchBucket = "<Error><Code>NoSuchBucket</Code></Error>"
)

// fixedAnswer is a store, or a proxy in front of it, that gives one answer to every request.
type fixedAnswer struct {
	status          int
	requestID, body string
}

func (a *fixedAnswer) RoundTrip(q *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("X-Amz-Request-Id", a.requestID)
	w.WriteHeader(a.status)
	if q.Method != http.MethodHead {
		w.Body.WriteString(a.body)
	}
	response := w.Result()
	response.Request = q
	return response, nil
}

// bucketAfter returns a bucket whose store has answered once with this request ID, and now gives next.
func bucketAfter(t *testing.T, requestID string, next fixedAnswer) *Bucket {
	a := &fixedAnswer{status: http.StatusOK, requestID: requestID}
	s, err := openReplicating(ErrDestination, Endpoint{URL: "http://127.0.0.1", Transport: a,
		Credentials: sigv4.Credentials{AccessKey: "key", SecretKey: "secret"}}, false)
	wantError(t, err, "")
	t.Cleanup(s.Close)
	_, err = s.describe(t.Context(), "bucket")
	wantError(t, err, "")
	*a = next
	return &Bucket{Store: s, Bucket: "bucket"}
}

func TestOnlyTheStoreCanSayThatSomethingIsAbsent(t *testing.T) {
	for _, c := range []struct {
		earlierID            string
		answer               fixedAnswer
		absentKey, absentAll bool
	}{
		{"1", fixedAnswer{404, "2", noSuchBucket}, true, true},
		{"", fixedAnswer{404, "", noSuchBucket}, true, true}, // some stores have no request IDs
		{"1", fixedAnswer{404, "", noSuchBucket}, false, true},
		{"1", fixedAnswer{404, "", "404 page not found"}, false, false},
		{"1", fixedAnswer{404, "", webPage}, false, false},
	} {
		b := bucketAfter(t, c.earlierID, c.answer)
		_, err := b.Head(t.Context(), b.At("key", Version{}), 0)
		if (Response(err).StatusCode == http.StatusNotFound) != c.absentKey || Transient(err) == c.absentKey {
			t.Errorf("%+v: HEAD gave %v", c, err)
		}
		if _, err = b.Lookup(t.Context(), "key"); Gone(err) != c.absentAll || Transient(err) == c.absentAll {
			t.Errorf("%+v: the listing gave %v", c, err)
		}
	}
}

func TestStatus200DoesNotMakeAPageOrAnErrorADocument(t *testing.T) {
	for body, want := range map[string]string{"<Result></Result>": "", webPage: "web page", lateError: "try again"} {
		b := bucketAfter(t, "1", fixedAnswer{status: http.StatusOK, body: body})
		_, listing := b.Lookup(t.Context(), "key")
		_, _, setting := b.Load(t.Context())
		tags := b.SetTags(t.Context(), b.At("key", Version{}), nil)
		for _, err := range []error{listing, setting, tags} {
			wantError(t, err, want)
			if Transient(err) != (want != "") {
				t.Errorf("%v is final", err)
			}
		}
	}
	_, _, err := bucketAfter(t, "", fixedAnswer{status: http.StatusOK, body: webPage}).Load(t.Context())
	wantError(t, err, "check the address")
	if Transient(err) {
		t.Error("a wrong address is tried again")
	}
}

func TestAnEmptySuccessCountsOnlyFromTheStore(t *testing.T) {
	for _, c := range []struct {
		earlierID string
		answer    fixedAnswer
		want      string
	}{
		{"1", fixedAnswer{200, "2", ""}, ""},
		{"", fixedAnswer{200, "", ""}, ""},
		{"1", fixedAnswer{200, "", ""}, "empty success"},
		{"1", fixedAnswer{204, "", ""}, "empty success"},
		{"1", fixedAnswer{200, "", "OK\n"}, "empty success"},
	} {
		b := bucketAfter(t, c.earlierID, c.answer)
		_, _, setting := b.Load(t.Context())
		_, _, deletion := b.Send(t.Context(), Call{Method: http.MethodDelete, To: b.At("key", Version{})})
		for _, err := range []error{setting, deletion, b.SetTags(t.Context(), b.At("key", Version{}), nil)} {
			wantError(t, err, c.want)
			if Transient(err) != (c.want != "") {
				t.Errorf("%+v: %v is final", c, err)
			}
		}
	}
}

func TestAnErrorAfterStatus200KeepsItsCode(t *testing.T) {
	b := bucketAfter(t, "1", fixedAnswer{http.StatusOK, "2", lateError})
	_, _, err := b.Send(t.Context(), Call{Method: http.MethodPost, To: b.At("key", Version{})})
	if Response(err).Code != "InternalError" || !Transient(err) {
		t.Errorf("got %v", err)
	}
}

func waitsOutAProxyWithoutARoute(r *rig) {
	r.a.write("k", "a")
	r.sync(r.forward, Request{Key: "k"})
	r.a.write("k", "b")
	r.b.inject(func(w http.ResponseWriter, q *http.Request, _ http.Handler) { http.NotFound(w, q) })
	if _, err := r.forward.Sync(r.Context(), Request{Key: "k"}); !errors.Is(err, ErrUnavailable) || Gone(err) {
		r.Errorf("got %v, want an outage", err)
	}
	r.b.heal()
	r.sync(r.forward, Request{Key: "k"})
	r.equal()
}

func FuzzErrorIn(f *testing.F) {
	f.Add([]byte(lateError))
	f.Add([]byte(webPage))
	f.Fuzz(func(t *testing.T, doc []byte) {
		if err := errorIn(doc); err != nil && (!bytes.Contains(doc, []byte("Error")) || !Transient(err)) {
			t.Fatal(err)
		}
	})
}
