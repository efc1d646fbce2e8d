// Package plural counts things in messages. For thousands separators or irregular nouns, use
// go-humanize's english.Plural.
package plural

import (
	"strconv"
	"strings"
)

// Count returns text such as "1 node" or "1200 nodes".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// First lists at most limit names and counts the others, such as "a, b" or "a, b and 5 more".
func First(names []string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:limit], ", ") + " and " + strconv.Itoa(len(names)-limit) + " more"
}
