package condition

import (
	"errors"
	"fmt"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// NeededError is in the refusal of a replacement because objects may need the old shards. It is the
// only refusal that the operator may overrule.
type NeededError struct{ error }

func neededf(format string, args ...any) error {
	return oerr.E(opReplace, oerr.Unavailable, NeededError{fmt.Errorf(format, args...)})
}

// AbandonNode is ReplaceNode for an operator who accepts the loss of the node's shards.
func (c *Cluster) AbandonNode(id ident.Node) error {
	if _, err := c.ReplaceNode(id); err != nil && !errors.As(err, new(NeededError)) {
		return err
	}
	return nil
}

// ExplainNeededNode adds the ways forward to a refusal with a NeededError.
func (c *Cluster) ExplainNeededNode(refusal error, id ident.Node, u *admin.UnreadableObjects) error {
	return explainNeeded(refusal, fmt.Sprintf("%s\nIf node %s will never return, accept the loss: objstore cluster token --replace %s --abandon-shards",
		listAdvice(u), c.v.NodeName(id), c.word(id)))
}

// ExplainNeededDrive is ExplainNeededNode for a drive.
func (c *Cluster) ExplainNeededDrive(refusal error, id ident.Drive, u *admin.UnreadableObjects) error {
	if c.states[id].Readable {
		return explainNeeded(refusal, fmt.Sprintf("Drive %d can still be read, so its data can be saved: lift the fences of the drives that work, "+
			"or add a drive and then run: objstore admin drive drain %d\n"+
			"To give up its shards instead, restart its node without it, and repeat this command with --abandon-shards.", id, id))
	}
	return explainNeeded(refusal, fmt.Sprintf("%s\nIf drive %d will never return, accept the loss: repeat this command with --abandon-shards.", listAdvice(u), id))
}

func explainNeeded(refusal error, advice string) error {
	return oerr.Errorf(opReplace, oerr.Unavailable, "%s.\n%s", oerr.Message(refusal), advice)
}

// listAdvice says what is at stake. u may be nil.
func listAdvice(u *admin.UnreadableObjects) string {
	const try = "Bring back what is down or fenced if you can. "
	if u == nil || !u.Complete || u.Objects == 0 {
		return try + "To list any objects that cannot be read now, run: objstore admin lost"
	}
	return try + fmt.Sprintf("To list the %s that cannot be read now, run: objstore admin lost", count(u.Objects, "object"))
}

// replaceAdvice returns the line that offers a replacement for drives that are down and cannot be
// drained, or "".
func (c *Cluster) replaceAdvice(drives []ident.Drive) string {
	for _, id := range drives {
		if node := c.v.Drives[id].Node; !c.answered(node) {
			return "\nOr replace the node, which needs no spare one: objstore cluster token --replace " + c.word(node)
		}
		if !c.states[id].Readable {
			return fmt.Sprintf("\nOr replace the drive: objstore admin drive replace %d --path NEW_FOLDER", id)
		}
	}
	return ""
}
