package client

import (
	"fmt"
	"testing"
	"unicode/utf8"
)

func FuzzResponseWithAnyCharacterInTheKey(f *testing.F) {
	for r := range rune(' ' + 1) {
		f.Add(r)
	}
	for _, r := range []rune{0x7f, 0x100, 0xfffd, 0xfffe, 0xffff, 0x1fffe} {
		f.Add(r)
	}
	f.Fuzz(func(t *testing.T, r rune) {
		if !utf8.ValidRune(r) {
			return
		}
		want := string(r)
		if (r < ' ' && r != '\t' && r != '\n' && r != '\r') || r == 0xfffe || r == 0xffff {
			want = "\ufffd"
		}
		for _, reference := range []string{fmt.Sprintf("&#x%x;", r), fmt.Sprintf("&#x%04X;", r)} {
			var got struct{ Key, Code string }
			err := unmarshalResponse([]byte("<Error><Key>"+reference+"</Key><Code>NoSuchKey</Code></Error>"), &got)
			if err != nil || got.Key != want || got.Code != "NoSuchKey" {
				t.Errorf("%s: %+q, %v", reference, got, err)
			}
		}
	})
}
