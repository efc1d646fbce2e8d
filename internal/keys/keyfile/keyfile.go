// Package keyfile parses the files that hold the master key and the node key: one key of 64 hexadecimal digits on each
// line, with the newest last. It is apart from kms so that clients can read a node key without linking the cluster.
package keyfile

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"objstore/internal/base/parse"
)

// Parse returns the keys in a file's text. It never quotes the text in an error.
func Parse[Key ~[32]byte](text string) (keys []Key, _ error) {
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if line = parse.Trim(line); line == "" {
			continue
		}
		key, err := hex.DecodeString(strings.TrimPrefix(strings.ToLower(line), "0x"))
		if err != nil || len(key) != len(Key{}) {
			return nil, fmt.Errorf("line %d is not 64 hexadecimal digits", i+1)
		}
		keys = append(keys, Key(key))
	}
	if len(keys) == 0 {
		return nil, errors.New("the file has no key")
	}
	return keys, nil
}
