package ident

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// NodeNames maps the numbers of nodes to their names. A nil map knows no node.
//
// Nodes are numbered in the order in which they join, so n3 may well be node 2. An operator who reads
// "node 2" and walks to n2 pulls the wrong drive. Text for people therefore gives the name.
type NodeNames map[Node]string

// Of returns a node's name, or its number if the name is unknown.
func (n NodeNames) Of(id Node) string {
	if name := n[id]; name != "" {
		return name
	}
	return strconv.FormatUint(uint64(id), 10)
}

// callPrefixes matches what each layer of an internode call puts before the cause of its failure.
var callPrefixes = regexp.MustCompile(`^((dialling |connection to )?node \d+( \([^ ]+\))?(, not tried again yet| broke)?: )+`)

// CallCause returns why an internode call failed, for a message that names the node itself.
func CallCause(failure string) string {
	return strings.ReplaceAll(callPrefixes.ReplaceAllString(failure, ""), "context deadline exceeded", "timed out")
}

// nodeMention matches a quoted string, or "node" and a word that starts with a digit.
var nodeMention = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|(?:NUMA |/|\b)node \d(?:[\w.-]*[\w-])?(?: \()?`)

// Annotate turns each "node 2" in a diagnostic into "node 2 (n3)". It is for errors from the layers
// that know only numbers, and from Raft commands until format.Serving reaches format.ErrorCodes. It
// leaves quoted text alone, because that is the user's, and also a number that is some node's name.
func (n NodeNames) Annotate(text string) string {
	return nodeMention.ReplaceAllStringFunc(text, func(mention string) string {
		word, ok := strings.CutPrefix(mention, "node ")
		id, err := strconv.ParseUint(word, 10, 32)
		if !ok || err != nil || n[Node(id)] == "" || n.isName(word) {
			return mention
		}
		return mention + " (" + n[Node(id)] + ")"
	})
}

// AnnotateAll returns a copy of texts in which each is annotated.
func (n NodeNames) AnnotateAll(texts []string) []string {
	texts = slices.Clone(texts)
	for i, text := range texts {
		texts[i] = n.Annotate(text)
	}
	return texts
}

func (n NodeNames) isName(word string) bool {
	for _, name := range n {
		if name == word {
			return true
		}
	}
	return false
}
