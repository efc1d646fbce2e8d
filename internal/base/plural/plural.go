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

// Enumerate returns, for example, "node a", "nodes a and b" or "nodes a, b, c and 5 more". names must not be empty.
func Enumerate(noun string, names []string) string {
	const shown = 3
	switch last := len(names) - 1; {
	case last == 0:
		return noun + " " + names[0]
	case last <= shown:
		return noun + "s " + strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return noun + "s " + First(names, shown)
}
