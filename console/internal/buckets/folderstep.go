package buckets

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"objstore/console/internal/ui"
)

// Limits of one step of a folder's deletion.
const (
	stepEntries   = 1000            // of one listing
	stepTime      = 2 * time.Second // also how long stopping takes
	deleteWorkers = 16
	maxRefusals   = 50 // that are named; the rest is counted
)

var errOlderVersion = &ui.Error{Status: http.StatusConflict,
	Message: "Kept, because an older version remains and would become current."}

// folderProgress is what the browser carries from one step of a deletion to the next. The node
// keeps nothing, so the work ends with the page. No field can lead outside the folder.
type folderProgress struct {
	Cutoff     time.Time // when the confirmation was shown; what was written later stays, unless it states an earlier time
	After      string    // the position in the folder's listing
	SecondPass bool
	Done       bool `json:"-"`

	Deleted        deleteCounts
	Newer, Refused int64
	// Failures holds the first refusals. As an array, it also bounds what parseProgress decodes.
	Failures [maxRefusals]*deleteFailure
}

func parseProgress(state string) (folderProgress, error) {
	var p folderProgress
	if json.Unmarshal([]byte(state), &p) != nil || p.Cutoff.IsZero() {
		return p, ui.Invalid("The form is incomplete, so nothing was deleted. Reload the page and try again.")
	}
	return p, nil
}

// Unnamed returns how many refusals are not in Failures.
func (p *folderProgress) Unnamed() int64 { return max(p.Refused-maxRefusals, 0) }

// folderDeletion deletes what a listing returns, a bounded step at a time.
//
// Removing a key's newest version makes the one before it current. If that one is locked, or the
// user stops, readers would get old or deleted data. All versions are therefore deleted in two
// passes: first the old ones, and then each newest one that has no older one left.
type folderDeletion struct {
	*folderProgress
	prefix   string
	versions bool
	list     func(after string) (listPage, error)
	remove   func(*entry) (http.Header, error) // called concurrently
	status   int                               // of this step's first refusal
}

// deletion is one listed entry, and what became of it.
type deletion struct {
	*entry
	skipped, newer bool
	response       http.Header
	err            error
}

// step works on one page of each pass at most. After an error, it can be repeated.
func (d *folderDeletion) step(deadline time.Time) error {
	page, err := d.list(d.After)
	if err != nil {
		return err
	}
	planned, err := d.plan(page)
	if err != nil {
		return err
	}
	left := len(planned)
	for batch := range slices.Chunk(planned, deleteWorkers) {
		if err := d.run(batch); err != nil {
			return err
		}
		left -= len(batch)
		if left > 0 && time.Now().After(deadline) {
			return nil
		}
	}
	switch {
	case page.next != "":
	case d.versions && !d.SecondPass:
		d.SecondPass, d.After = true, ""
		return d.step(deadline)
	default:
		d.Done = true
	}
	return nil
}

func (d *folderDeletion) plan(page listPage) ([]deletion, error) {
	planned := make([]deletion, len(page.entries))
	for i := range planned {
		p := &planned[i]
		switch p.entry = &page.entries[i]; {
		case !strings.HasPrefix(p.Key, d.prefix):
			return nil, fmt.Errorf("the listing of %q contains %q", d.prefix, p.Key)
		case d.versions && p.Latest != d.SecondPass:
			p.skipped = true
		case p.Modified.After(d.Cutoff):
			p.newer = true
		case d.SecondPass && i+1 < len(planned) && page.entries[i+1].Key == p.Key:
			p.err = errOlderVersion
		}
	}
	if d.SecondPass && page.next != "" && len(planned) > 0 {
		planned = planned[:len(planned)-1] // only the next page tells whether it has an older version
	}
	if page.next != "" && len(planned) == 0 {
		return nil, fmt.Errorf("the listing of %q does not advance", d.prefix)
	}
	return planned, nil
}

// run deletes a batch, and moves past it unless an outcome is unknown.
func (d *folderDeletion) run(batch []deletion) (unknown error) {
	var workers sync.WaitGroup
	for i := range batch {
		if p := &batch[i]; !p.skipped && !p.newer && p.err == nil {
			workers.Go(func() {
				p.response, p.err = d.remove(p.entry)
				// Someone may have written or deleted the key since the listing.
				p.newer, p.skipped = errors.Is(p.err, errReplaced), errorCode(p.err) == "NoSuchKey"
			})
		}
	}
	workers.Wait()
	for _, p := range batch {
		switch {
		case p.skipped || p.newer:
		case p.err == nil:
			d.Deleted.count(p.entry, p.response)
		case ui.StatusOf(p.err) >= http.StatusInternalServerError:
			unknown = p.err
		}
	}
	if unknown != nil {
		return unknown // the next attempt lists and counts what remains of the batch
	}
	for _, p := range batch {
		if p.newer {
			d.Newer++
		} else if p.err != nil && !p.skipped {
			d.refuse(p)
		}
	}
	last := *batch[len(batch)-1].entry
	if d.SecondPass {
		last.Version = "" // skips the key's old versions
	}
	d.After = listPosition(d.prefix, last.Key, last.Version)
	return nil
}

func (d *folderDeletion) refuse(p deletion) {
	d.Refused++
	d.status = cmp.Or(d.status, ui.StatusOf(p.err))
	if free := slices.Index(d.Failures[:], nil); free >= 0 {
		d.Failures[free] = &deleteFailure{p.Key, p.Version, fmt.Sprintf("%.400s", p.err)}
	}
}
