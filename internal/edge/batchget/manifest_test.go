package batchget

import (
	"bytes"
	"reflect"
	"testing"
)

const golden = "\x00\x00\x00\x00\x00\x00\x00\x83" +
	`{"results":[{"status":200,"etag":"e","versionId":"v","size":9,"at":64,"length":4},` +
	`{"status":404,"code":"NoSuchKey","message":"<"}]}`

func TestManifestEncodingIsStable(t *testing.T) {
	want := &Manifest{[]Result{{Status: 200, ETag: "e", VersionID: "v", Size: 9, At: 64, Length: 4},
		{Status: 404, Code: "NoSuchKey", Message: "<"}}}
	if text, err := want.Encode(); err != nil || string(Frame(text)) != golden {
		t.Errorf("encoded %q, %v", Frame(text), err)
	}
	r := bytes.NewBufferString(golden + "body")
	if got, err := ReadManifest(r, 2); err != nil || !reflect.DeepEqual(got, want) || r.String() != "body" {
		t.Errorf("decoded %+v, %v, leaving %q", got, err, r)
	}
}

func FuzzReadManifest(f *testing.F) {
	f.Add([]byte(golden))
	f.Add([]byte("<?xml version"))
	for _, second := range []string{``, `,{}`, `,{"status":404,"length":1}`, `,{"status":200,"at":-1}`,
		`,{"status":200,"length":-1}`, `,{"status":200,"size":1,"length":1,"at":9223372036854775807}`} {
		f.Add(Frame([]byte(`{"results":[{"status":200}` + second + `]}`)))
	}
	f.Fuzz(func(t *testing.T, response []byte) {
		m, err := ReadManifest(bytes.NewReader(response), 2)
		if err != nil {
			return
		}
		for i := range 2 {
			if r := m.Results[i]; r.Status == 0 || r.At < 0 || r.At+r.Length < r.At || (!r.OK() && r.Length != 0) {
				t.Fatalf("accepted %+v", r)
			}
		}
	})
}
