package policy

import (
	"slices"
	"strings"
)

// index finds the statements that can apply to a bucket, so that a policy for 160 buckets costs as
// much as a policy for one. Each resource is filed under the fixed start of its bucket name: "logs"
// for logs/*, and "team-" for team-*. A lookup returns every resource that can match, and may
// return others.
type index struct {
	general []candidate // for every request
	byStart map[string][]candidate
	lengths []int // of the keys of byStart that a wildcard or variable follows
}

// candidate is a statement with some of its resources.
type candidate struct {
	statement *statement
	resources []pattern
}

func newIndex(kind Kind, statements []statement) (x index) {
	for i := range statements {
		s := &statements[i]
		if kind == Bucket || s.anyResource || s.notResource {
			x.general = append(x.general, candidate{s, s.resources})
			continue
		}
		for _, p := range s.resources {
			x.add(s, p)
		}
	}
	return x
}

func (x *index) add(s *statement, resource pattern) {
	start, _, whole := strings.Cut(resource.head(), "/")
	if (!whole && len(resource) > 1) || start == "" {
		if !slices.Contains(x.lengths, len(start)) {
			x.lengths = append(x.lengths, len(start))
		}
	}
	if x.byStart == nil {
		x.byStart = map[string][]candidate{}
	}
	list := x.byStart[start]
	if len(list) == 0 || list[len(list)-1].statement != s {
		list = append(list, candidate{statement: s})
	}
	last := &list[len(list)-1]
	last.resources = append(last.resources, resource)
	x.byStart[start] = list
}

func (x *index) appendCandidates(lists [][]candidate, bucket string) [][]candidate {
	bucket, _, _ = strings.Cut(bucket, "/") // the console asks about names as they were typed
	lists = append(lists, x.general, x.byStart[bucket])
	for _, n := range x.lengths {
		if n >= len(bucket) {
			continue
		}
		if list := x.byStart[bucket[:n]]; list != nil {
			lists = append(lists, list)
		}
	}
	return lists
}
