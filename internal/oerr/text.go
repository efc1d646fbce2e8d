package oerr

import (
	"regexp"
	"slices"
	"strings"
)

var opName = regexp.MustCompile(`^(admin|clientport|cluster|drives|folder|host|metadata|node|pki|rdma|repair|router|shard|store|verbs|wire)\.[\w.]+$`)

// StripOps removes operation names from an error that was passed on as text, where Message cannot find them.
func StripOps(text string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, ": "), opName.MatchString), ": ")
}
