package policy

import (
	"regexp"

	"objstore/internal/keys/sse"
)

// A master key has many spellings: models, alias/models, arn:aws:kms:REGION:ACCOUNT:key/models and
// MinIO's arn:aws:kms:models. Requests and conditions are both reduced to the name, so that no
// spelling escapes a Deny or misses an Allow.

var kmsKeyPrefix = regexp.MustCompile(`^(?:arn:[^:$]*:(?:kms|\*):(?:[^:$]*:){0,2})?(?:\*?:?(?:key|alias)/)?`)

// KMSKeyName returns the name in a key ID, which is the value of KeySSEKMSKeyID. It validates nothing.
func KMSKeyName(id string) string {
	switch name := id[len(kmsKeyPrefix.FindString(id)):]; name {
	case "":
		return id
	case "aws/s3":
		return sse.DefaultKeyName
	default:
		return name
	}
}

// reduceKeyIDs makes a parsed condition on KeySSEKMSKeyID compare names.
func (c *condition) reduceKeyIDs(variables bool) error {
	if c.family == arn {
		c.family = stringLike
	}
	for i := range c.operands {
		reduced, err := c.family.parseOperand(KMSKeyName(c.operands[i].text), variables)
		if err != nil {
			return err
		}
		c.operands[i].patterns = reduced.patterns
	}
	return nil
}
