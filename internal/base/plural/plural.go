// Package plural counts things in messages. Its output is frozen, because errors of Raft apply
// contain it. For thousands separators or irregular nouns, use go-humanize's english.Plural.
package plural

import "strconv"

// Count returns text such as "1 node" or "1200 nodes".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}
