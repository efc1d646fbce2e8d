package kms

import (
	"fmt"
	"strings"

	"objstore/internal/base/parse"
)

// SecretReader checks that the file which a setting names holds one line and is outside the data
// folders. The function that it returns reads the line anew, so the secret can be replaced without
// a restart. With an empty path, that function returns "".
func SecretReader(setting, path string, dataDirs []string) (func() (string, error), error) {
	if path == "" {
		return func() (string, error) { return "", nil }, nil
	}
	file := newSecretFile(setting, path, dataDirs)
	read := func() (string, error) {
		text, err := file.read()
		if text = parse.Trim(text); err == nil && (text == "" || strings.ContainsAny(text, "\r\n")) {
			return "", fmt.Errorf("%s: %s must have the secret as its only line", setting, path)
		}
		return text, err
	}
	_, err := read()
	return read, err
}
