package migrate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/dustin/go-humanize"

	"objstore/copier/iamimport"
	"objstore/internal/base/cli/terminal"
)

const (
	maxNotes    = 300 // different texts of each level
	maxExamples = 5
	maxNoteText = 1000 // characters
)

// Level says how serious a note is.
type Level string

// The levels, most serious first.
const (
	Failed  Level = "failed"  // data, or a restriction of access, is missing here
	Skipped Level = "skipped" // something else was not carried over
	Changed Level = "changed" // carried over, with a difference
)

// Note is one finding, with the first buckets, keys or identities that it is about.
type Note struct {
	Level    Level    `json:"level"`
	Text     string   `json:"text"`
	Count    int64    `json:"count"`
	Examples []string `json:"examples"`
}

// Counts is what a run did, or a dry run would do.
type Counts struct {
	Versions int64 `json:"copied_versions"`
	Markers  int64 `json:"copied_markers"`
	Bytes    int64 `json:"copied_bytes"`
	Present  int64 `json:"already_present"` // versions and markers
	Updated  int64 `json:"updated_versions"`
	Removed  int64 `json:"removed_versions"`
	Verified int64 `json:"verified_versions"` // read back, with Options.Verify
	Settings int64 `json:"changed_settings"`
}

// Identities counts what was imported.
type Identities struct {
	Users    int `json:"users"`
	Groups   int `json:"groups"`
	Keys     int `json:"keys"`
	Policies int `json:"policies"`
	Changes  int `json:"changes"`
}

// Report is the result of a run. Its size does not depend on the number of objects.
type Report struct {
	DryRun   bool `json:"dry_run"`
	Complete bool `json:"complete"` // the run reached its end, and nothing failed
	Partial  bool `json:"partial"`  // it was limited to some buckets, keys or versions
	Finished bool `json:"finished"` // later runs refuse
	Buckets  int  `json:"buckets"`
	Counts
	Identities *Identities `json:"identities,omitempty"`
	Notes      []Note      `json:"notes"`
}

// Count returns the number of findings of a level.
func (r *Report) Count(level Level) (n int64) {
	for _, note := range r.Notes {
		if note.Level == level {
			n += note.Count
		}
	}
	return n
}

// examples lists the first of count subjects.
func examples(subjects []string, count int64) string {
	subjects = subjects[:min(len(subjects), maxExamples)]
	text := strings.Join(subjects, ", ")
	if more := count - int64(len(subjects)); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// WriteTable prints the report, with the most serious notes next to the verdict at its end.
func (r *Report) WriteTable(w io.Writer) error {
	var b strings.Builder
	headings := map[Level]string{Changed: "Different here", Skipped: "Not carried over", Failed: "Failed"}
	for _, level := range []Level{Changed, Skipped, Failed} {
		if r.Count(level) == 0 {
			continue
		}
		fmt.Fprintf(&b, "%s:\n", headings[level])
		for _, n := range r.Notes {
			if n.Level != level {
				continue
			}
			fmt.Fprintf(&b, "  %s\n    %s\n", terminal.Line(examples(n.Examples, n.Count)), terminal.Line(n.Text))
		}
		b.WriteByte('\n')
	}
	if i := r.Identities; i != nil {
		fmt.Fprintf(&b, "Identities    users %d, groups %d, keys %d, policies %d; changes %d\n",
			i.Users, i.Groups, i.Keys, i.Policies, i.Changes)
	}
	fmt.Fprintf(&b, "Buckets       %d; settings changed %d\n", r.Buckets, r.Settings)
	fmt.Fprintf(&b, "Copied        versions %d (%s), delete markers %d\n",
		r.Versions, humanize.IBytes(uint64(r.Bytes)), r.Markers)
	fmt.Fprintf(&b, "Already here  %d; tags or locks updated %d\n", r.Present, r.Updated)
	fmt.Fprintf(&b, "Removed       %d\nRead back     %d\n\n", r.Removed, r.Verified)
	switch {
	case r.DryRun:
		b.WriteString("Dry run: nothing was written. The figures say what a real run would do.\n")
	case !r.Complete:
		b.WriteString("The migration is incomplete. Keep the source.\n")
	default:
		what, next := "Every version found at the source is here.", "Later writes need another run."
		if r.Partial {
			what = "Every selected version is here; the source may have others."
		}
		if r.Finished {
			next = "The migration is finished, and later runs will refuse."
		}
		fmt.Fprintln(&b, what, next)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// recorder collects a report from many goroutines.
type recorder struct {
	onNote func(level Level, subject, text string)
	output sync.Mutex // held while a callback of Options runs

	mu struct {
		sync.Mutex
		counts Counts
		notes  map[Level]map[string]Note // by text
	}
}

func newRecorder(onNote func(Level, string, string)) *recorder {
	r := &recorder{onNote: onNote}
	r.mu.notes = map[Level]map[string]Note{Failed: {}, Skipped: {}, Changed: {}}
	return r
}

func (r *recorder) add(d Counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.mu.counts
	r.mu.counts = Counts{c.Versions + d.Versions, c.Markers + d.Markers, c.Bytes + d.Bytes,
		c.Present + d.Present, c.Updated + d.Updated, c.Removed + d.Removed,
		c.Verified + d.Verified, c.Settings + d.Settings}
}

func (r *recorder) note(level Level, subject, text string) {
	text = fmt.Sprintf("%.*s", maxNoteText, text)
	if r.onNote != nil {
		r.output.Lock()
		r.onNote(level, subject, text)
		r.output.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	notes := r.mu.notes[level]
	if notes[text].Count == 0 && len(notes) >= maxNotes {
		text = "other findings; --verbose prints each"
	}
	n := notes[text]
	if len(n.Examples) < maxExamples && !slices.Contains(n.Examples, subject) {
		n.Examples = append(n.Examples, subject)
	}
	notes[text] = Note{level, text, n.Count + 1, n.Examples}
}

func (r *recorder) imported(notes []iamimport.Note) {
	for _, n := range notes {
		level := Changed
		if n.Skipped {
			level = Skipped
		}
		r.note(level, n.Subject, n.Text)
	}
}

func (r *recorder) finish(report *Report, ended bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	report.Counts, report.Notes = r.mu.counts, []Note{}
	for _, notes := range r.mu.notes {
		for _, n := range notes {
			slices.Sort(n.Examples)
			report.Notes = append(report.Notes, n)
		}
	}
	slices.SortFunc(report.Notes, func(a, b Note) int {
		return cmp.Or(cmp.Compare(a.Examples[0], b.Examples[0]), cmp.Compare(a.Text, b.Text))
	})
	report.Complete = ended && report.Count(Failed) == 0
}
