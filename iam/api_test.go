package iam

import (
	"testing"

	"objstore/iam/iamapi"
)

// The admin API lets only root change root's keys, so it must recognise every name that an Authority takes for root.
func FuzzClientsAndTheAuthorityAgreeOnRootsName(f *testing.F) {
	for _, name := range []string{RootName, " Root\n", "ROOT\u00a0", "root2", ""} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if got := iamapi.IsRootName(name); got != (foldName(name) == RootName) {
			t.Errorf("IsRootName(%q) is %t", name, got)
		}
	})
}
