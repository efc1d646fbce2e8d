package batchget

import (
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"objstore/internal/base/parse"
)

const example = `{"head":true,"capacity":0,"entries":[{"key":"k","versionID":"v","ifMatch":"e",` +
	`"offset":1,"length":0,"at":0},{"key":"\ud83d\ude00\\ud800","length":null}]}`

func TestParseRequestKeepsZeroApartFromAbsent(t *testing.T) {
	zero := new(int64)
	want := &Request{Head: true, Capacity: zero, Entries: []Entry{
		{Key: "k", VersionID: "v", IfMatch: "e", Offset: 1, Length: zero, At: zero}, {Key: "\U0001F600\\ud800"}}}
	if got, err := ParseRequest([]byte(example)); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v", got, err)
	}
}

func withEntries(list string) string { return `{"entries":[` + list + `]}` }

var badRequests = []struct{ body, want string }{
	{``, "unexpected EOF"},
	{`["a"]`, "must be a JSON object"},
	{`{}`, "at least one entry"},
	{`{"keys":[]}`, `unknown field "keys"`},
	{`{"head":1}`, `"head" must be true or false`},
	{`{"head":true,"head":false}`, `"head" is given twice`},
	{`{"capacity":-1,"entries":[{"key":"a"}]}`, `"capacity" is negative`},
	{`{"entries":{}}`, "must be an array"},
	{`{"entries":[{"key":"a"}]`, "invalid JSON at byte 24"},
	{`{"entries":[{"key":"a"}]}{}`, "after top-level value"},
	{withEntries(`{"key":"a"},`), "invalid JSON"},
	{withEntries(`"a"`), "entry 0: expected an object"},
	{withEntries(`{"key":"a"},null`), `entry 1: "key" is missing`},
	{withEntries(`{"key":"a","Key":"b"}`), `entry 0: "Key" is given twice`},
	{withEntries(`{"key":"a","version_id":"v"}`), `unknown field "version_id"`},
	{withEntries(`{"key":1}`), `"key" must be a string`},
	{withEntries(`{"key":"a","start":1}`), `unknown field "start"; an entry has`},
	{withEntries(`{"key":"a","offset":-1}`), `"offset" is negative`},
	{withEntries(`{"key":"a","length":-1}`), "omit it to read to the end"},
	{withEntries(`{"key":"a","at":-1}`), `"at" is negative`},
	{withEntries(`{"key":"a","at":9223372036854775808}`), `"at" must be an integer`},
	{withEntries(`{"key":"\udc80"}`), "surrogate"},
	{withEntries(`{"key":"\ud83dx"}`), "surrogate"},
	{withEntries("{\"key\":\"\xff\"}"), "invalid UTF-8"},
	{withEntries(`{"key":"a","ifMatch":"` + strings.Repeat(",", 1025) + `"}`), "exceeds 1024 bytes"},
	{withEntries(strings.Repeat("{},", MaxEntries) + `{"never parsed"`), "at most 1024"},
}

func TestParseRequestNamesTheProblem(t *testing.T) {
	for _, c := range badRequests {
		if _, err := ParseRequest([]byte(c.body)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60s: got %v, want %q", c.body, err, c.want)
		}
	}
}

func TestClip(t *testing.T) {
	for _, c := range []struct {
		entry      Entry
		size, want int64
		ok         bool
	}{
		{Entry{}, 0, 0, true},
		{Entry{Offset: 1}, 0, 0, false},
		{Entry{Offset: 9}, 10, 1, true},
		{Entry{Offset: 10}, 10, 0, false},
		{Entry{Offset: 2, Length: new(int64(3))}, 10, 3, true},
		{Entry{Offset: 2, Length: new(int64(math.MaxInt64))}, 10, 8, true},
	} {
		if got, ok := c.entry.Clip(c.size); got != c.want || ok != c.ok {
			t.Errorf("%+v: got %d, %v", c, got, ok)
		}
	}
}

func BenchmarkParseRequest(b *testing.B) {
	const entry = `{"key":"train/shard-000123/sample-000456.jpg","offset":4096,"length":65536,"at":131072}`
	for _, entries := range []int{1, MaxEntries} {
		body := []byte(withEntries(strings.Repeat(entry+",", entries-1) + entry))
		b.Run(strconv.Itoa(entries), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := ParseRequest(body); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func FuzzParseRequest(f *testing.F) {
	f.Add([]byte(example))
	for _, c := range badRequests {
		f.Add([]byte(c.body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got, err := ParseRequest(body)
		if err != nil {
			if len(err.Error()) > 512 {
				t.Fatalf("the error quotes too much: %v", err)
			}
			return
		}
		want := new(Request)
		if err := json.Unmarshal(parse.TrimBOM(body), want); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, but encoding/json gives %+v, %v", got, want, err)
		}
	})
}
