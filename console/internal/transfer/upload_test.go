package transfer

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"testing"
)

func FuzzAPartListHasOnePartForEachETag(f *testing.F) {
	for _, seed := range []string{`["\"a\"","b"]`, `["a"`, `["a",`, `["a"}`, `{}`, `[1]`, `["</ETag></Part><Part>"]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		var out bytes.Buffer
		if writePartList(&out, input) != nil {
			return
		}
		var etags []string
		if err := json.NewDecoder(bytes.NewReader(input)).Decode(&etags); err != nil {
			t.Fatalf("%q was accepted: %v", input, err)
		}
		var list struct{ Part []struct{} }
		if err := xml.Unmarshal(out.Bytes(), &list); err != nil || len(list.Part) != len(etags) {
			t.Errorf("%q became %s: %v", input, &out, err)
		}
	})
}
