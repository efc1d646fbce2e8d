package verbs

import (
	"runtime"
	"testing"
	"weak"
)

func TestBorrowedMemoryIsCollectedOnlyAfterClose(t *testing.T) {
	for _, closed := range []bool{false, true} {
		m := Borrow(make([]byte, 4096))
		first := weak.Make(&m.Bytes()[0])
		if closed {
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for range 3 {
			runtime.GC()
		}
		if collected := first.Value() == nil; collected != closed {
			t.Errorf("closed: %t, collected: %t", closed, collected)
		}
	}
}
