package machine

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// MissingMount returns the mount point above dir that /etc/fstab lists but that is not mounted, or "". It cannot detect
// file systems that are mounted by other means.
func MissingMount(dir string) string {
	fstab, err := os.ReadFile("/etc/fstab")
	if err != nil {
		return "" // there is none: nothing says what ought to be mounted
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return ""
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	return missingMount(dir, string(fstab), string(mounts))
}

// missingMount returns the mount point of fstab that dir is on, if nothing is mounted there; both tables have the form of fstab(5).
func missingMount(dir, fstab, mounts string) string {
	mounted := map[string]bool{}
	for _, at := range mountPoints(mounts) {
		mounted[at] = true
	}
	longest := ""
	for _, at := range mountPoints(fstab) {
		if within := at == dir || strings.HasPrefix(dir, at+"/"); within && len(at) > len(longest) {
			longest = at
		}
	}
	if mounted[longest] {
		return ""
	}
	return longest
}

// mountPoints lists them, but for the root.
func mountPoints(table string) []string {
	var out []string
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 3 || strings.HasPrefix(fields[0], "#") || !strings.HasPrefix(fields[1], "/") {
			continue // a comment, or swap
		}
		if at := filepath.Clean(unescape(fields[1])); at != "/" {
			out = append(out, at)
		}
	}
	return out
}

// unescape reads the octal numbers that stand for spaces and the like.
func unescape(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+4 <= len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+4], 8, 8); err == nil {
				b.WriteByte(byte(n))
				i += 3
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
