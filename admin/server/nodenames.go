package server

import (
	"cmp"
	"slices"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// nameNodesInError returns an error of the same kind, with names added to its message.
func nameNodesInError(names ident.NodeNames, err error) error {
	message := oerr.Message(err)
	if named := names.Annotate(message); named != message {
		return oerr.Errorf("admin", oerr.KindOf(err), "%s", named)
	}
	return err
}

// nameNodesInAnswer adds names to the answers that do not list the nodes, so that a client could not
// look them up. It does not change the original, which the node may share between calls.
func nameNodesInAnswer(names ident.NodeNames, answer any) any {
	switch v := answer.(type) {
	case admin.DriveTask:
		v.NodeName = cmp.Or(v.NodeName, names[ident.Node(v.Node)])
		v.Error = names.Annotate(v.Error)
		return v
	case admin.Rebalance:
		v.Summary = names.Annotate(v.Summary)
		v.NextAction = names.Annotate(v.NextAction)
		v.Holds = names.AnnotateAll(v.Holds)
		v.Reencoding = nameNodesInReencoding(names, v.Reencoding)
		return v
	case admin.Profiles:
		v.Reencoding = nameNodesInReencoding(names, v.Reencoding)
		return v
	case admin.KMSStatus:
		v.Problems = names.AnnotateAll(v.Problems)
		return v
	case admin.LostReport:
		v.Unanswered = nameNodesInGroups(names, v.Unanswered)
		return v
	case admin.BucketList:
		v.Unanswered = nameNodesInGroups(names, v.Unanswered)
		return v
	case admin.BacklogList:
		v.Unanswered = nameNodesInGroups(names, v.Unanswered)
		return v
	}
	return answer
}

func nameNodesInGroups(names ident.NodeNames, groups []admin.UnansweredGroup) []admin.UnansweredGroup {
	groups = slices.Clone(groups)
	for i, g := range groups {
		groups[i].Error = names.Annotate(g.Error)
	}
	return groups
}

func nameNodesInReencoding(names ident.NodeNames, r *admin.Reencoding) *admin.Reencoding {
	if r == nil {
		return nil
	}
	named := *r
	named.Holds = names.AnnotateAll(r.Holds)
	return &named
}

func nameNodesInSummary(names ident.NodeNames, s admin.RecoverySummary) *admin.RecoverySummary {
	s.KeyProblems = names.AnnotateAll(s.KeyProblems)
	s.Unchecked = slices.Clone(s.Unchecked)
	for i, u := range s.Unchecked {
		s.Unchecked[i].Error = names.Annotate(u.Error)
	}
	return &s
}
