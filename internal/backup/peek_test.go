package backup

import (
	"bytes"
	"os"
	"testing"
)

func TestOnlyAWholeBackupEndsWithASignature(t *testing.T) {
	whole, err := os.ReadFile("testdata/v1.backup")
	if err != nil {
		t.Fatal(err)
	}
	for size := range len(whole) + 1 {
		if got := EndsWithSignature(bytes.NewReader(whole[:size]), int64(size)); got != (size == len(whole)) {
			t.Errorf("%d of %d bytes: got %v", size, len(whole), got)
		}
	}
}

func FuzzEndsWithSignature(f *testing.F) {
	f.Add([]byte{frameSignature, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		if EndsWithSignature(bytes.NewReader(data), int64(len(data))+1) {
			t.Error("a file that is shorter than its size passes")
		}
		EndsWithSignature(bytes.NewReader(data), int64(len(data)))
	})
}
