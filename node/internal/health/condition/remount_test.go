package condition_test

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/ident"
)

func TestStatusLeadsThroughARemountAndToARecoveryOnlyWithoutAQuorum(t *testing.T) {
	const done = admin.RemountDone
	for _, tc := range []struct {
		stages    []string // of drives 1, 2...
		want, not string
	}{
		{[]string{admin.RemountUnmount}, ": umount --lazy '/mnt/a b'", "drive lift"},
		{[]string{admin.RemountMount}, ": mount '/mnt/a b'", "umount"},
		{[]string{admin.RemountMount}, "do not run xfs_repair first", "umount"},
		{[]string{admin.RemountReboot}, "reboot the machine of node n1", "umount"},
		{[]string{done}, "returns by itself", "objstore recover"},
		{[]string{done, admin.RemountMount}, ": mount '/mnt/a b'", "objstore recover /"},
		{[]string{done, done}, "objstore recover /mnt/d0", "returns by itself"},
	} {
		s := caseSim(t, func(s *sim) {
			for i, stage := range tc.stages {
				s.drives[ident.Drive(i+1)] = func(d *admin.DriveInfo) {
					d.State = "fenced"
					d.MetadataFault = "closed"
					d.PermanentFence = true
					d.Remount, d.MountPoint = stage, "/mnt/a b"
				}
			}
		})
		if !strings.Contains(s.info().Health.NextAction, tc.want) || strings.Contains(s.text(), tc.not) {
			t.Errorf("%q: want %q next, and no %q:\n%s", tc.stages, tc.want, tc.not, s.text())
		}
	}
}
