package client

import (
	"encoding/xml"
	"regexp"
)

// illegalReference matches a reference to a character that XML 1.0 forbids. S3 responses contain them when they repeat a
// key with such a character.
var illegalReference = regexp.MustCompile(`(?i)&#x0*([0-8bcef]|1[0-9a-f]|fff[ef]);`)

// unmarshalResponse decodes an S3 response. Forbidden characters become U+FFFD, so it must not be used to read keys.
func unmarshalResponse(body []byte, v any) error {
	return xml.Unmarshal(illegalReference.ReplaceAllLiteral(body, []byte("\ufffd")), v)
}
