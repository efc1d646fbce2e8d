package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzQuotableJSON(f *testing.F) {
	f.Add("{\r\n\t\"Sid\":\t\"it's \u202e \U0001F600 \\\\' \x7f\",\n \"a\": [1,\n2]}\n")
	f.Fuzz(func(t *testing.T, document string) {
		var want, got any
		if !utf8.ValidString(document) || json.Unmarshal([]byte(document), &want) != nil {
			return
		}
		text := quotableJSON(document)
		unsafe := strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' || r == '\'' })
		if err := json.Unmarshal([]byte(text), &got); err != nil || unsafe || !reflect.DeepEqual(got, want) {
			t.Errorf("%q became %q: %v", document, text, err)
		}
	})
}
