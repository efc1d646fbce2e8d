package policy

import (
	"slices"
	"strings"
)

// actionWatch is MinIO's action for mc watch.
const actionWatch = "s3:ListenBucketNotification"

func isWatch(action string) bool { return strings.EqualFold(action, actionWatch) }

// parseStatement parses one statement.
//
// Release 0.3 took actionWatch for a foreign action, and so stored statements for it whose resources
// or conditions are not valid here. A policy that no longer parsed would lock its users out. Such a
// statement is therefore read as it was then, and never allows a watch. As a Deny it refuses all.
func (ps *parser) parseStatement(s *statement, v any) error {
	err := ps.parseElements(s, v)
	if err == nil {
		return nil
	}
	former := *ps
	former.actions = slices.DeleteFunc(slices.Clone(ps.actions), isWatch)
	*s = statement{}
	if former.parseElements(s, v) != nil {
		return err
	}
	if !s.restricts() {
		return nil
	}
	p, _, err := ps.parseAction(actionWatch)
	s.anyResource = s.anyResource || (len(s.actions) == 0 && !s.notAction)
	s.actions, s.actionNames = append(s.actions, p), append(s.actionNames, actionWatch)
	return err
}
