package table

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/base/plural"
)

// KMSStatus prints the keys for people.
func KMSStatus(w io.Writer, s *admin.KMSStatus) error {
	return writeReport(w, func(w io.Writer) {
		writeKMSStatus(w, s)
		if len(s.Problems) == 0 && !s.Rotated() {
			fmt.Fprintln(w, "\nOlder versions are still in use.\nNext: objstore admin kms rotate")
		}
		writeRetirable(w, s)
	})
}

func writeKMSStatus(w io.Writer, s *admin.KMSStatus) {
	fmt.Fprintln(w, "KEY\tIN USE\tNEWEST\tBUCKETS")
	for _, k := range s.Keys {
		var uses []string
		for _, version := range slices.Sorted(maps.Keys(k.Buckets)) {
			uses = append(uses, fmt.Sprintf("%d with %s", k.Buckets[version], version))
		}
		for _, version := range slices.Sorted(maps.Keys(k.Abandoned)) {
			uses = append(uses, fmt.Sprintf("%d given up with %s", k.Abandoned[version], version))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", k.Name, cmp.Or(k.Version, "removed"), cmp.Or(k.Newest, "-"), listText(uses))
	}
	if s.Untried > 0 {
		fmt.Fprintf(w, "warning: there was no time to try %s\n", plural.Count(s.Untried, "bucket key"))
	}
	for _, text := range s.Warnings {
		fmt.Fprintln(w, "warning:", text)
	}
	for _, p := range s.Problems {
		fmt.Fprintln(w, "problem:", p)
	}
}

// KMSRotation prints the keys, and the versions that may be deleted.
func KMSRotation(w io.Writer, r *admin.KMSRotation) error {
	return writeReport(w, func(w io.Writer) {
		writeKMSStatus(w, &r.KMSStatus)
		fmt.Fprintf(w, "\nRewrapped %s.\n", plural.Count(r.Rewrapped, "bucket key"))
		writeRetirable(w, &r.KMSStatus)
		if !r.HasRetirable() {
			fmt.Fprintln(w, "Keep every version.")
		}
	})
}

func writeRetirable(w io.Writer, s *admin.KMSStatus) {
	if !s.HasRetirable() {
		return
	}
	fmt.Fprintln(w, "\nYou may retire these versions, and no others:")
	advice := "Do not trim them in Vault while you keep such backups."
	for _, k := range s.Keys {
		number, inVault := strings.CutPrefix(k.Version, "vault:v")
		if inVault && len(k.Retirable) > 0 {
			fmt.Fprintf(w, "  key %s, below %s: vault write MOUNT/keys/%[1]s/config min_decryption_version=%[3]s\n", k.Name, k.Version, number)
			continue
		}
		for _, version := range k.Retirable {
			fmt.Fprintf(w, "  %s\n", version)
			advice = "Archive each line before you delete it from the key files.\n" +
				"A line's version is the start of: printf %s LINE | sha256sum (with its digits in lower case)"
		}
	}
	fmt.Fprintf(w, "Earlier backups still need them, so take a new backup.\n%s\n", advice)
	if slices.ContainsFunc(s.Keys, func(k admin.MasterKey) bool { return len(k.Abandoned) > 0 }) {
		fmt.Fprintln(w, "The bucket keys that were given up may need them too.")
	}
}

func masterKeysText(keys []string) string {
	const shown = 3
	if len(keys) > shown {
		return fmt.Sprintf("%s and %d more; see objstore admin kms status", strings.Join(keys[:shown], ", "), len(keys)-shown)
	}
	return strings.Join(keys, ", ")
}
