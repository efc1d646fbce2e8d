package metadata

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

func manyQuery(keys ...string) *Query {
	q := &Query{Op: QueryGetMany, Bucket: bucketA, Generation: 7, Key: keys[0], WithBody: true}
	for _, key := range keys {
		q.Lookups = append(q.Lookups, Lookup{Key: key, Select: PartSelection{By: SelectBytes, Start: 1, Count: 2}})
	}
	return q
}

func manyAnswer() *Answer {
	return &Answer{Body: []byte("body"), Found: []LookupResult{{Version: selectedAnswer().Version},
		{Err: oerr.Errorf(askOp, oerr.NoSuchKey, "absent")}, {Version: versionedAnswer().Version, Body: []byte("body")}}}
}

// manyEncodings returns their lines of the golden file.
func manyEncodings() string {
	return fmt.Sprintf("query 22 %x\nanswer-found %x\n", manyQuery("a", "b").Append(nil), manyAnswer().Append(nil))
}

func TestManyLookupsAnswerAsSingleOnesInBoundedPages(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	keys := []string{"absent", "sharded", "empty"}
	g.must(g.big("sharded", g.blob(0)))
	g.must(g.inline("empty", ""))
	for i := range 200 {
		keys = append(keys, fmt.Sprintf("%04d", i))
		key := keys[len(keys)-1]
		put := g.inline(key, strings.Repeat(key, MaxInline/4-200+i))
		put.Version.ETag = key
		g.must(put)
	}
	for withBody, wantPages := range map[bool]int{false: 1, true: 2} {
		pages := 0
		for rest := keys; len(rest) > 0; pages++ {
			sent := manyQuery(rest...)
			sent.WithBody = withBody
			q, err := DecodeQuery(sent.Append(nil))
			if err != nil || !reflect.DeepEqual(q, sent) {
				t.Fatalf("the query changed in its encoding: %v", err)
			}
			for _, got := range both(t, g.store, q).Found {
				want, err := Ask(g.store, &Query{Op: QueryGet, Bucket: bucketA, Generation: 7, Key: rest[0], WithBody: withBody})
				if !reflect.DeepEqual(got.Err, err) || (err == nil && (!reflect.DeepEqual(got.Version, want.Version) || !bytes.Equal(got.Body, want.Body))) {
					t.Fatalf("key %s: got %+v, want %+v and %v", rest[0], got, want, err)
				}
				rest = rest[1:]
			}
		}
		if pages != wantPages {
			t.Errorf("with bodies %t: %d pages, want %d", withBody, pages, wantPages)
		}
	}
}

func TestAKeyOfAnotherSpanEndsThePage(t *testing.T) {
	g := &group{t: t, m: NewMachine(), store: hosttest.NewRows()}
	g.must(&Command{Op: OpCreateSpan, Key: "f", Span: &Span{Bucket: bucketA, Start: "f", End: "m", Generation: 7}})
	for _, other := range []string{"a", "m"} {
		if found := both(t, g.store, manyQuery("f", "g", other, "h")).Found; len(found) != 2 {
			t.Errorf("key %s is unknown here, but the page is %+v", other, found)
		}
	}
}

// unreadableKey fails the reads of one object's rows.
type unreadableKey struct {
	host.Reader
	err error
}

func (u unreadableKey) Get(key []byte) ([]byte, bool, error) {
	if bytes.Contains(key, []byte("unreadable")) {
		return nil, false, u.err
	}
	return u.Reader.Get(key)
}

func TestAnUnreadableLookupIsNeverAbsent(t *testing.T) {
	g, q := newGroup(t, hosttest.NewRows()), manyQuery("unreadable", "good")
	g.must(g.inline("good", "body"))
	failure := errors.New("I/O error")
	if _, err := Ask(unreadableKey{g.store, failure}, q); !errors.Is(err, failure) {
		t.Errorf("got %v, want the store's error", err)
	}
	found := both(t, unreadableKey{g.store, oerr.E(askOp, oerr.Corrupt, failure)}, q).Found
	if !oerr.Is(found[0].Err, oerr.Corrupt) || string(found[1].Body) != "body" {
		t.Errorf("got %+v, want only the first result corrupt", found)
	}
}

func TestInvalidLookupsAndPagesAreRefused(t *testing.T) {
	misrouted := manyQuery("a")
	misrouted.Key = "b"
	for i, q := range []*Query{{Op: QueryGetMany, Key: "a"}, misrouted, manyQuery("a", ""), manyQuery(slices.Repeat([]string{"a"}, MaxLookups+1)...)} {
		if _, err := DecodeQuery(q.Append(nil)); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("query %d: %v", i, err)
		}
	}
	for _, bodies := range []string{"bod", "body", "body!"} {
		a := manyAnswer()
		a.Body = []byte(bodies)
		if got, err := DecodeAnswer(a.Append(nil)); (err == nil) != (bodies == "body") || (err == nil && !reflect.DeepEqual(got, a)) {
			t.Errorf("bodies %q: %+v, %v", bodies, got, err)
		}
	}
}

func TestAPageKeepsLittleMoreMemoryThanItsBodies(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	put := g.inline("first", strings.Repeat("x", MaxInline))
	put.Version.ETag = "etag"
	g.must(put)
	keys := []string{"first"}
	for i := range 500 {
		keys = append(keys, fmt.Sprint("missing", i))
	}
	a, err := Ask(g.store, manyQuery(keys...))
	if err != nil || len(a.Body) != MaxInline {
		t.Fatalf("the page has no body of %d bytes: %v", MaxInline, err)
	}
	if cap(a.Body) > 2*MaxInline {
		t.Errorf("a page with %d bytes of bodies keeps %d", len(a.Body), cap(a.Body))
	}
}
