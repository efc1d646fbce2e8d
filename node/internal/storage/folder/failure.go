package folder

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"objstore/internal/ident"
)

// Failure is a failed write or sync of a drive.
//
// The drive itself can rarely record it, so all folders of its node do. But a folder that is absent
// when the drive returns would later bring the record back. Failures are therefore numbered, and the
// drive stores a number when it returns. A failure is open if its number is higher.
type Failure struct {
	Incarnation ident.Incarnation `json:"incarnation"`
	Number      uint64            `json:"number"`
	Mount       MountID           `json:"mount,omitempty"`    // empty if an older release recorded it
	Metadata    bool              `json:"metadata,omitempty"` // the metadata store failed, so its replicas must never vote again
	Cause       string            `json:"cause"`
}

// NextNumber returns a number above last. It is at least the Unix time in milliseconds, so that the
// unnumbered records of older releases can be ordered by the time of their file.
func NextNumber(last uint64) uint64 { return max(last+1, numberAt(time.Now())) }

func numberAt(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 1)) }

// Failures is the content of FailuresFile: the newest failure of each drive.
type Failures map[ident.Drive]Failure

// Add keeps f if it is the drive's newest failure, and reports whether it is.
func (all Failures) Add(id ident.Drive, f Failure) bool {
	old := all[id]
	newer := cmp.Or(cmp.Compare(f.Incarnation, old.Incarnation), cmp.Compare(f.Number, old.Number)) > 0
	if newer {
		all[id] = f
	}
	return newer
}

// Open returns the open failure of the drive in f, or nil. returned is the result of Folder.Returned.
func (all Failures) Open(f Folder, returned uint64) *Failure {
	if failure := all[f.Drive]; failure.Incarnation == f.Incarnation && failure.Number > returned {
		return &failure
	}
	return nil
}

// A cause in FencedFile starts with this prefix, except for a drive's first incarnation.
const incarnationPrefix = "incarnation %d: "

// Fenced returns the content of FencedFile.
func (all Failures) Fenced() map[ident.Drive]string {
	causes := map[ident.Drive]string{}
	for id, f := range all {
		if f.Incarnation > 1 {
			f.Cause = fmt.Sprintf(incarnationPrefix, f.Incarnation) + f.Cause
		}
		if f.Metadata {
			causes[id] = f.Cause
		}
	}
	return causes
}

// ReadFailures merges the records in the folders. It skips unreadable files, because every folder has a copy.
func ReadFailures(folders ...Folder) Failures {
	all := Failures{}
	for _, at := range folders {
		for id, f := range readFailures(at.Dir) {
			all.Add(id, f)
		}
	}
	return all
}

func readFailures(dir string) Failures {
	all := Failures{}
	// On a drive whose syncs fail, the record is never renamed, but stays readable until the remount.
	for _, name := range []string{FailuresFile, FailuresFile + ".tmp"} {
		var one Failures
		if ReadState(dir, name, &one) != nil {
			continue
		}
		for id, f := range one {
			all.Add(id, f)
		}
	}
	var causes map[ident.Drive]string
	file, err := os.Stat(filepath.Join(dir, FencedFile))
	if err != nil || ReadState(dir, FencedFile, &causes) != nil {
		return all
	}
	known := all.Fenced()
	for id, cause := range causes {
		if own, ok := known[id]; ok && own == cause {
			continue
		}
		f := Failure{Incarnation: 1, Number: numberAt(file.ModTime()), Metadata: true, Cause: cause}
		if _, err := fmt.Sscanf(cause, strings.TrimSpace(incarnationPrefix), &f.Incarnation); err == nil {
			_, f.Cause, _ = strings.Cut(cause, ": ")
		}
		all.Add(id, f)
	}
	return all
}

// Returned returns the number up to which the drive's failures are known to be closed.
func (f Folder) Returned() (number uint64) {
	_ = ReadState(f.Dir, ReturnsFile, &number) // without it, every failure is open
	return number
}

// Return closes a failure, and requests a check of every shard. The drive must have been remounted,
// and a failed metadata store must be gone.
func (f Folder) Return(from *Failure) error {
	var running Refill
	err := ReadState(f.Dir, RefillFile, &running)
	check := f.NewRefill()
	check.Verify, check.Precaution = true, running.Precaution || errors.Is(err, fs.ErrNotExist)
	if err := WriteState(f.Dir, RefillFile, check); err != nil {
		return err
	}
	return WriteState(f.Dir, ReturnsFile, NextNumber(from.Number))
}
