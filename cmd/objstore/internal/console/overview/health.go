package overview

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"objstore/admin"
)

const (
	shownWarnings = 4 // the others are folded
	maxWarnings   = 100
)

// health is the card at the top of the page.
type health struct {
	Tone, Status, Summary string
	Next                  []prose // empty if no action is needed
	Warnings, Folded      []prose
	Omitted               int // warnings beyond maxWarnings
	Survives              []string
}

// prose is a message in which commands are marked.
type prose []span

// span is text, or a command if it has an ID.
type span struct{ Text, ID string }

func newHealth(info *admin.Info) health {
	state := cmp.Or(info.Health, info.Assess())
	tones := map[admin.HealthStatus]string{admin.HealthHealthy: good, admin.HealthForming: neutral, admin.HealthDegraded: warning, admin.HealthCritical: bad}
	h := health{Tone: cmp.Or(tones[state.Status], unknown), Status: capitalize(string(state.Status)), Summary: sentence(state.Summary), Survives: info.Survives}
	if state.NextAction != "No action needed." {
		next := strings.ReplaceAll(state.NextAction, "the RDMA tables below", "the RDMA page")
		h.Next = markAll("next", strings.Split(next, "\n"))
	}
	all := warningsOf(info)
	h.Omitted = max(len(all)-maxWarnings, 0)
	marked := markAll("warning", all[:len(all)-h.Omitted])
	shown := min(len(marked), shownWarnings)
	h.Warnings, h.Folded = marked[:shown], marked[shown:]
	return h
}

func unreadableHealth(problem string) health {
	return health{Tone: unknown, Status: "Unknown", Summary: "This node cannot report the cluster's state. " + problem,
		Next: markAll("next", []string{"Check this node's log, or open the console of another node."})}
}

func warningsOf(info *admin.Info) []string {
	var all []string
	if info.Format != 0 && info.Format < info.NewestFormat {
		all = append(all, fmt.Sprintf("An upgrade is open: the cluster is at format level %d of %d. To see the next step: objstore admin upgrade status",
			info.Format, info.NewestFormat))
	}
	for _, text := range info.Warnings {
		all = append(all, withoutNodeIDs(text))
	}
	names := nodeNames(info)
	for _, r := range info.RDMA {
		for _, doubt := range r.Fabric {
			all = append(all, fmt.Sprintf("RDMA on node %s: %s", names[r.Node], doubt))
		}
	}
	return all
}

// nodeIDs matches what each layer of an internode call puts before the cause of its failure.
var nodeIDs = regexp.MustCompile(`: (node \d+(, not tried again yet)?: )+`)

// withoutNodeIDs shortens a message that already names its node.
func withoutNodeIDs(message string) string { return nodeIDs.ReplaceAllString(message, ": ") }

func nodeNames(info *admin.Info) map[uint32]string {
	names := make(map[uint32]string, len(info.Nodes))
	for _, n := range info.Nodes {
		names[n.ID] = n.Name
	}
	return names
}

// markAll finds the commands in messages. Their IDs start with prefix.
func markAll(prefix string, messages []string) []prose {
	marked := make([]prose, len(messages))
	for i, message := range messages {
		marked[i] = markCommands(fmt.Sprint(prefix, "-", i), capitalize(message))
	}
	return marked
}

var (
	commandStart = regexp.MustCompile(`\bobjstore (admin|cluster|pfc-check|recover|server)\b`)
	// commandWord is a shell word. A full stop, colon or comma belongs to it only if more follows.
	commandWord = regexp.MustCompile(`^ (?:[.:,]*(?:'[^']*'|\\.|[^\s'\\.:,;()]))+`)
)

// markCommands splits a message of the admin API. A command ends at punctuation, or at a word that continues the sentence.
func markCommands(prefix, message string) prose {
	var p prose
	for {
		found := commandStart.FindStringIndex(message)
		if found == nil {
			return append(p, span{Text: message})
		}
		start, end := found[0], found[1]
		for {
			word := commandWord.FindString(message[end:])
			if word == "" || slices.Contains([]string{" again", " and", " for", " lists", " or", " says", " to"}, word) {
				break
			}
			end += len(word)
		}
		p = append(p, span{Text: message[:start]}, span{Text: message[start:end], ID: fmt.Sprint(prefix, "-", len(p))})
		message = message[end:]
	}
}

func capitalize(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if first == utf8.RuneError || strings.HasPrefix(text, "objstore ") {
		return text
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

func sentence(text string) string { return strings.TrimSuffix(capitalize(text), ".") + "." }
