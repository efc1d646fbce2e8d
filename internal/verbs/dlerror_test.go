//go:build linux && (amd64 || arm64) && !nordma

package verbs

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

func TestAFailedLoadReportsItsOwnCause(t *testing.T) {
	var group sync.WaitGroup
	for i := range 16 {
		group.Go(func() {
			name := fmt.Sprintf("libabsent%d.so", i)
			for range 500 {
				if _, err := openLibrary(name); err == nil || !strings.Contains(err.Error(), name) {
					t.Errorf("loading %s gave the error %q", name, err)
					return
				}
			}
		})
	}
	group.Wait()
}
