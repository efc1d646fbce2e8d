package condition

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"objstore/cluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/ident"
)

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

func countFunc[T any](items []T, match func(T) bool) (n int) {
	for _, item := range items {
		if match(item) {
			n++
		}
	}
	return n
}

func count[N int | int64](n N, noun string) string { return english.Plural(int(n), noun, "") }

// list returns text such as "node a" or "nodes a, b and 5 more", with at most limit items.
func list(noun string, names []string, limit int) string {
	if len(names) > limit {
		names = append(slices.Clone(names[:limit-1]), fmt.Sprintf("%d more", len(names)-limit+1))
	}
	return english.PluralWord(len(names), noun, "") + " " + english.WordSeries(names, "and")
}

// enumerate is list for the health line, which must stay short.
func enumerate(noun string, names []string) string { return list(noun, names, 4) }

func describe(noun string, names []string, state string) string {
	return enumerate(noun, names) + " " + english.PluralWord(len(names), "is", "are") + " " + state
}

func numbers[T ~uint32](ids []T) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint(uint32(id))
	}
	return names
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// sentence capitalises an ASCII clause of ours, and ends it.
func sentence(clause string) string { return strings.ToUpper(clause[:1]) + clause[1:] + "." }

// NameDrives returns text such as "drives 3 (n2) and 4 (n2)".
func NameDrives(v *cluster.View, ids []ident.Drive) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprintf("%d (%s)", id, v.Nodes[v.Drives[id].Node].Name)
	}
	return list("drive", names, 8)
}

// DrivesOf returns the drives of the nodes that are not removed, in order.
func DrivesOf(v *cluster.View, nodes ...ident.Node) []ident.Drive {
	return slices.DeleteFunc(sortedKeys(v.Drives), func(id ident.Drive) bool {
		return v.Drives[id].State == cluster.DriveRemoved || !slices.Contains(nodes, v.Drives[id].Node)
	})
}

// names returns the nodes' names, sorted.
func (c *Cluster) names(ids []ident.Node) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = c.v.NodeName(id)
	}
	slices.Sort(names)
	return names
}

// word returns a node's name as an argument of a command.
func (c *Cluster) word(id ident.Node) string { return shellword.Quote(c.v.NodeName(id)) }
