package folder

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// CheckMounted refuses an empty folder whose drive is listed in /etc/fstab but is not mounted. It cannot detect drives that
// are mounted by other means.
func CheckMounted(dir string) error {
	fstab, err := os.ReadFile("/etc/fstab")
	if err != nil {
		return nil // there is none: nothing says what ought to be mounted
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	if at := missingMount(dir, string(fstab), string(mounts)); at != "" {
		return fmt.Errorf("data folder %s is empty, and the drive that /etc/fstab lists for %s is not mounted: mount it, then try again", dir, at)
	}
	return nil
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
