package awsprofile

import (
	"maps"
	"strings"
	"testing"
)

const example = `# comment
[profile "my lab"] ; comment
  Region: eu
  s3 =
    endpoint_url = http://s3:9000
  credential_process = get --a=b#c
    --more
`

func TestSettingsMayBeIndentedNestedAndContinued(t *testing.T) {
	want := Profile{"region": "eu", "s3": "", "s3.endpoint_url": "http://s3:9000", "credential_process": "get --a=b#c --more"}
	if got, err := parseSections(example); err != nil || !maps.Equal(got["profile my lab"], want) {
		t.Errorf("%q, %v", got, err)
	}
}

func FuzzAnErrorQuotesNoSecret(f *testing.F) {
	f.Add(example)
	f.Add("[")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parseSections(text + "SECRET"); err != nil && strings.Contains(err.Error(), "SECRET") {
			t.Error(err)
		}
	})
}
