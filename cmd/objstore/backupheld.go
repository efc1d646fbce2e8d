package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// If a snapshot holds the old backups, deleting one frees nothing. An hourly job would then lose one
// more each hour, and save none. So a run that has deleted in vain leaves an empty file, whose name
// ends with the room that there was. Later runs delete no backup until there is more room than that,
// or until the operator deletes the file.
const freedNothingPrefix = ".objstore-freed-nothing-"

var errFreedNothing = errors.New("made no room: a snapshot or an open file holds its space, or another program fills the file system")

func (f *backupFolder) noteFreedNothing() error {
	return os.WriteFile(filepath.Join(f.dir, freedNothingPrefix+strconv.FormatInt(f.space().room, 10)), nil, 0o600)
}

// freedNothingNotes returns the room in each such file's name, by its path.
func (f *backupFolder) freedNothingNotes() (map[string]int64, error) {
	entries, err := os.ReadDir(f.dir)
	notes := map[string]int64{}
	for _, entry := range entries {
		text, found := strings.CutPrefix(entry.Name(), freedNothingPrefix)
		if room, err := strconv.ParseInt(text, 10, 64); found && err == nil {
			notes[filepath.Join(f.dir, entry.Name())] = room
		}
	}
	return notes, err
}

// checkFreedNothing fails unless the room has grown by half a backup since the last deletion in vain.
// Less could be the work of another program.
func (f *backupFolder) checkFreedNothing(size int64) error {
	notes, err := f.freedNothingNotes()
	if err != nil {
		return err
	}
	for path, room := range notes {
		if f.space().room-size/2 < room {
			return fmt.Errorf("there is no room, and an earlier deletion %w; add space, or delete %s to let the next run try again",
				errFreedNothing, path)
		}
	}
	return f.forgetFreedNothing()
}

func (f *backupFolder) forgetFreedNothing() error {
	notes, err := f.freedNothingNotes()
	for path := range notes {
		if failure := os.Remove(path); !errors.Is(failure, os.ErrNotExist) {
			err = errors.Join(err, failure)
		}
	}
	return err
}
