package rdma

import (
	"fmt"
	"strings"
)

// tone is the CSS class of a state.
type tone string

const (
	good    tone = "good"
	normal  tone = "info" // RDMA is not in use, and nothing is broken
	warning tone = "warning"
	bad     tone = "bad"
	unknown tone = "unknown"
)

// prose is a text in which backquotes enclose settings and commands.
type prose string

func prosef(format string, args ...any) prose { return prose(fmt.Sprintf(format, args...)) }

// span is a part of a prose text.
type span struct {
	Text string
	Code bool
}

// Spans splits the text at its backquotes.
func (p prose) Spans() []span {
	var spans []span
	for i, text := range strings.Split(string(p), "`") {
		spans = append(spans, span{text, i%2 == 1})
	}
	return spans
}

func (p prose) plain() string { return strings.ReplaceAll(string(p), "`", "") }

// limited is the start of a list.
type limited[T any] struct {
	Items []T
	More  int // left out
}

func limit[T any](list []T, n int) limited[T] {
	n = min(n, len(list))
	return limited[T]{list[:n], len(list) - n}
}

// maxNames is the number of names that a sentence lists.
const maxNames = 4

// listNames names the first of total things, such as "n1, n2, n3, n4 and 7 more".
func listNames(first []string, total int) string {
	first = first[:min(len(first), maxNames)]
	switch last := len(first) - 1; {
	case total > len(first):
		return fmt.Sprintf("%s and %d more", strings.Join(first, ", "), total-len(first))
	case last > 0:
		return strings.Join(first[:last], ", ") + " and " + first[last]
	}
	return strings.Join(first, "")
}

func nodeNames(nodes []*node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return listNames(names, len(names))
}

// percent formats a share. It says 0% and 100% only if they are exact.
func percent(part, rest float64) string {
	switch share := 100 * part / (part + rest); {
	case part > 0 && share < 1:
		return "<1%"
	case rest > 0 && share > 99:
		return ">99%"
	default:
		return fmt.Sprintf("%.0f%%", share)
	}
}
