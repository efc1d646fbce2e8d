package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestABucketNameIsRefusedForAWholeCharacter(t *testing.T) {
	for name, want := range map[string]string{
		"фото":                  `read character "ф"`,
		"é":                     `read character "é"`,
		strings.Repeat("写", 90): `写": read character "写"`,
		"ab\xd1":                `read character "\xd1"`,
		"Photos":                `read character 'P'`,
		"photos":                "<nil>",
	} {
		if err := ValidateBucketName(name); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", name, err, want)
		}
	}
}

func TestApplyKeepsItsTextForABucketName(t *testing.T) {
	var s State
	s.head.Formed = true
	const want = `bucket name "фото": read character 'Ñ', expected lower-case letters, digits, dots and hyphens`
	if got := s.applyCreateBucket(&Command{Bucket: "фото"}); !strings.HasSuffix(fmt.Sprint(got.Err()), want) {
		t.Errorf("got %v, want %s", got.Err(), want)
	}
}
