package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
)

const (
	partBytes      = 16 << 20 // a larger file is a multipart upload
	maxParts       = 10_000
	largeBodyBytes = 2 << 20 // at 2+2, the smallest body whose shards reach the default OBJ_RDMA_MIN_SIZE
)

type file struct {
	path, key string
	size      int64
}

type fileSet struct {
	list       []file
	bytes      int64
	largeBytes int64 // in bodies whose shards go by RDMA
	bodies     int   // requests that carry data, in each direction
	skipped    int   // symbolic links and special files
}

func (s fileSet) String() string {
	text := fmt.Sprintf("%d file(s), %s bytes,", len(s.list), grouped(s.bytes))
	if s.skipped > 0 {
		text += fmt.Sprintf(" skipping %d link(s) and special file(s),", s.skipped)
	}
	return text
}

// listFiles finds the regular files at or below paths, except for those in the demo's own folder.
func listFiles(paths []string, ownDir string) (fileSet, error) {
	var set fileSet
	for _, path := range paths {
		root, err := filepath.EvalSymlinks(path)
		if err != nil {
			return set, err
		}
		if err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			switch {
			case err != nil:
				return err
			case info.Mode().IsRegular():
				return set.add(path, info.Size())
			case !info.IsDir():
				set.skipped++
			case info.Name() == filepath.Base(ownDir):
				return fs.SkipDir
			}
			return nil
		}); err != nil {
			return set, err
		}
	}
	if set.bytes == 0 {
		return set, fmt.Errorf("found no data in %q; name a folder with at least one file that is not empty", paths)
	}
	return set, nil
}

func (s *fileSet) add(path string, size int64) error {
	if size > maxParts*partBytes {
		return fmt.Errorf("%q is larger than the demo's limit of %d GiB per file", path, maxParts*partBytes>>30)
	}
	f := file{path: path, size: size, key: objectKey(len(s.list), path)}
	s.list = append(s.list, f)
	s.bytes += size
	s.bodies += int((size + partBytes - 1) / partBytes)
	s.largeBytes += size
	if tail := size % partBytes; tail < largeBodyBytes {
		s.largeBytes -= tail
	}
	return f.readAt(nil, 0) // report an unreadable file before the nodes start
}

// objectKey names a file's object. Unlike a path, a key must be at most 1024 bytes of UTF-8 that XML can carry. The
// number keeps the keys distinct.
func objectKey(number int, path string) string {
	return fmt.Sprintf("%d/%s", number, strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '_'
		}
		return r
	}, filepath.Base(path)))
}

func (f file) readAt(p []byte, offset int64) error {
	source, err := os.Open(f.path)
	if err != nil {
		return err
	}
	_, err = source.ReadAt(p, offset)
	return errors.Join(err, source.Close())
}

// eachPart reads the file part by part into buffer. An empty file has one empty part.
func (f file) eachPart(buffer []byte, use func(offset int64, part []byte) error) error {
	for offset := int64(0); offset == 0 || offset < f.size; offset += partBytes {
		part := buffer[:min(partBytes, f.size-offset)]
		if err := f.readAt(part, offset); err != nil {
			return fmt.Errorf("read the original: %w", err)
		}
		if err := use(offset, part); err != nil {
			return err
		}
	}
	return nil
}
