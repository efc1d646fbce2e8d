// Package shellword quotes names and paths in commands that objstore suggests to the operator.
package shellword

import "strings"

const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+./:@,"

// Quote returns s as one literal word of a POSIX shell. It adds quotes only if they are needed.
func Quote(s string) string {
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
