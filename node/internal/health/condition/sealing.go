package condition

import (
	"slices"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
)

// Sealing says whether the secrets in a node's data folders are sealed with a node key.
type Sealing string

// The values of Report.Sealing.
const (
	NotSealed  Sealing = ""
	SealingDue Sealing = "due" // the node has a key, and has not converted its files yet
	Sealed     Sealing = "sealed"
)

// maxListedKeys keeps thousands of access keys from burying the rest of the status.
const maxListedKeys = 20

// sealingNotices names the next step that makes a drive safe to give away: seal every node, rotate the cluster's keys, and
// replace the access keys and the targets' credentials from before.
func (a *advisor) sealingNotices() []finding {
	in := func(state Sealing) []string {
		return a.names(slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return !a.answered(id) || a.in.Reports[id].Sealing != state }))
	}
	var notices []finding
	plain, due := in(NotSealed), in(SealingDue)
	if len(plain) > 0 && len(due)+len(in(Sealed)) > 0 {
		notices = append(notices, notice(admin.KindUnsealed, enumerate("node", plain),
			describe("node", plain, "not sealed, so the drives there hold the cluster's secrets in plaintext"),
			say("Set OBJ_NODE_KEY_FILE as on the other nodes, and restart one node at a time.")))
	}
	if len(due) > 0 {
		notices = append(notices, notice(admin.KindUnsealed, enumerate("node", due),
			describe("node", due, "not sealed yet, although OBJ_NODE_KEY_FILE is set"),
			say("If this lasts, check the log of %s.", enumerate("node", due))))
	}
	keys, targets := a.v.RevealedSecrets(a.in.Keyring, a.in.Now)
	if !a.v.KeysWereUnsealed() {
		return append(notices, a.olderKeyNotices(keys, targets)...)
	}
	if len(notices) > 0 || a.v.Rotation.Phase != "" {
		return notices
	}
	f := notice(admin.KindRevealedKeys, "cluster", "a drive from before the sealing still reveals the cluster's keys and every access key",
		offer("Replace the cluster's keys first, and the access keys after that", "objstore admin cluster rotate-keys")...)
	f.Causes = a.describeKeys(keys, targets)
	return []finding{f}
}

// olderKeyNotices lists the access keys and the targets' credentials from before the last key rotation.
func (a *advisor) olderKeyNotices(keys []*cluster.Credential, targets []string) []finding {
	var revealed []string
	if len(keys) > 0 {
		revealed = append(revealed, count(len(keys), "access key"))
	}
	if len(targets) > 0 {
		revealed = append(revealed, "the credentials of "+count(len(targets), "target"))
	}
	if len(revealed) == 0 {
		return nil
	}
	f := notice(admin.KindRevealedKeys, "cluster", "a drive from before the key rotation still reveals "+strings.Join(revealed, " and "))
	f.Causes = a.describeKeys(keys, targets)
	if len(keys) > 0 && keys[0].Root {
		f.Steps = offer("Replace the root key that you use", "objstore admin key rotate-root")
		f.Steps = append(f.Steps, offer("Revoke any other root key in the list", "objstore admin key remove ACCESS_KEY")...)
	}
	if len(keys) > 0 && !keys[len(keys)-1].Root {
		f.Steps = slices.Concat(f.Steps,
			offer("Give each user a new key", "objstore admin key create USER"),
			offer("When the user's clients have it, revoke the old one", "objstore admin key remove ACCESS_KEY"))
	}
	if len(targets) > 0 {
		f.Steps = append(f.Steps, offer("Create new credentials at each target, revoke the old ones there, and run",
			"objstore admin target set NAME --key-file FILE")...)
	}
	return []finding{f}
}

// describeKeys returns Finding.Causes, the only part that names users and targets: admin diagnose leaves it out.
func (a *advisor) describeKeys(keys []*cluster.Credential, targets []string) (lines []string) {
	for _, c := range keys[:min(len(keys), maxListedKeys)] {
		lines = append(lines, "access key "+c.AccessKey+" of "+a.keyOwner(c)+" must be replaced")
	}
	if more := len(keys) - len(lines); more > 0 {
		lines = append(lines, count(more, "more access key")+", listed here as these are replaced")
	}
	if len(targets) > 0 {
		lines = append(lines, "the credentials of "+list("target", targets, maxListedKeys)+" must be replaced")
	}
	return lines
}

func (a *advisor) keyOwner(c *cluster.Credential) string {
	if user := a.v.Users[c.User]; user != nil {
		return user.Name
	}
	return cluster.RootName
}
