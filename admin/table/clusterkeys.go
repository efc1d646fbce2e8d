package table

import (
	"fmt"
	"io"
	"strings"
	"time"

	"objstore/admin"
)

// ClusterKeys prints the state of the rotation and what to do next.
func ClusterKeys(w io.Writer, k *admin.ClusterKeys) error {
	var b strings.Builder
	switch {
	case k.Waiting == admin.WaitSessions:
		fmt.Fprintf(&b, "NOT FINISHED: the cluster uses its new keys, but still accepts the old ones, so that sessions can expire.\n"+
			"Next: After %s, run this command again. To end those sessions and finish now, add --now.\n", k.SessionsEnd.Format(time.RFC3339))
	case k.Phase != "":
		fmt.Fprintf(&b, "NOT FINISHED: the rotation is in phase %s.\nNext: Run this command again.\n", k.Phase)
	default:
		b.WriteString("ROTATED: every node uses the new keys and refuses the old ones. Earlier join tokens and sessions are void.\n" +
			"Next: Make a new backup, and keep the fingerprint with it: objstore admin backup FILE --key-file KEYFILE\n")
	}
	fmt.Fprintf(&b, "\nGeneration:  %d\nFingerprint: %s\n", k.Generation, k.Fingerprint)
	if k.OlderKeyCount > 0 {
		b.WriteString("\nA drive from before the rotation still reveals these access keys. Replace root's with objstore admin key rotate-root,\n" +
			"and the others with objstore admin key create and objstore admin key remove.\n\nACCESS KEY\tUSER\n")
		for _, key := range k.OlderKeys {
			fmt.Fprintf(&b, "%s\t%s\n", key.AccessKey, key.User)
		}
		if more := k.OlderKeyCount - len(k.OlderKeys); more > 0 {
			fmt.Fprintf(&b, "and %d more\n", more)
		}
	}
	if len(k.OlderTargets) > 0 {
		fmt.Fprintf(&b, "\nA drive from before the rotation still reveals the credentials of these targets. Replace them with\n"+
			"objstore admin target set NAME --key-file FILE.\n\nTARGET\n%s\n", strings.Join(k.OlderTargets, "\n"))
	}
	return writeColumns(w, b.String())
}
