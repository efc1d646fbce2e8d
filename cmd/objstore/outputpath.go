package main

import (
	"fmt"
	"os"
	"strings"

	"objstore/internal/base/parse"
)

// outputPath reads the name of something to write. A trailing slash means a folder, so it must not become a file's name.
func outputPath(text string) (string, error) {
	path, err := parse.Path(text)
	if err != nil || !strings.HasSuffix(parse.Trim(text), "/") {
		return path, err
	}
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return "", fmt.Errorf("%s/: there is no such folder; name a file in a folder that exists", path)
	}
	return path, nil
}
