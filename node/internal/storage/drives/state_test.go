package drives

import (
	"os"
	"syscall"
	"testing"
)

func TestALackOfSpaceOrQuotaDoesNotBreakADrive(t *testing.T) {
	for errno, wantBroken := range map[syscall.Errno]bool{syscall.ENOSPC: false, syscall.EDQUOT: false, syscall.EIO: true} {
		s := state{metaErr: &os.PathError{Op: "write", Path: "000001.log", Err: errno}}
		if err := s.broken(); (err != nil) != wantBroken {
			t.Errorf("%v: broken returned %v", errno, err)
		}
	}
}
