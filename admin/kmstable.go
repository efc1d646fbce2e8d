package admin

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// WriteTable prints the keys for people.
func (s *KMSStatus) WriteTable(w io.Writer) error {
	return writeReport(w, func(w io.Writer) {
		s.write(w)
		if len(s.Problems) == 0 && !s.Rotated() {
			fmt.Fprintln(w, "\nOlder versions are still in use.\nNext: objstore admin kms rotate")
		}
	})
}

func (s *KMSStatus) write(w io.Writer) {
	fmt.Fprintln(w, "KEY\tIN USE\tNEWEST\tBUCKETS")
	for _, k := range s.Keys {
		var uses []string
		for _, version := range slices.Sorted(maps.Keys(k.Buckets)) {
			uses = append(uses, fmt.Sprintf("%d with %s", k.Buckets[version], version))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", k.Name, cmp.Or(k.Version, "removed"), cmp.Or(k.Newest, "-"), listText(uses))
	}
	if s.Untried > 0 {
		fmt.Fprintf(w, "warning: there was no time to try %s\n", plural(s.Untried, "bucket key"))
	}
	for _, p := range s.Problems {
		fmt.Fprintln(w, "problem:", p)
	}
}

// WriteTable prints the keys, and whether older versions may go.
func (r *KMSRotation) WriteTable(w io.Writer) error {
	return writeReport(w, func(w io.Writer) {
		r.write(w)
		fmt.Fprintf(w, "\nRewrapped %s.\n", plural(r.Rewrapped, "bucket key"))
		if !r.Rotated() {
			return
		}
		if len(r.Keys) > 0 && strings.HasPrefix(r.Keys[0].Version, "file:") {
			fmt.Fprintln(w, "The version in use is the last line of the key file.")
		}
		fmt.Fprintln(w, "The cluster needs only the versions in the table. You may retire all others.\n"+
			"Earlier backups still need them: make a new backup, and keep the old versions as long as the old backups.")
	})
}

func masterKeysText(keys []string) string {
	const shown = 3
	if len(keys) > shown {
		return fmt.Sprintf("%s and %d more; see objstore admin kms status", strings.Join(keys[:shown], ", "), len(keys)-shown)
	}
	return strings.Join(keys, ", ")
}
