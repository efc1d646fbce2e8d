package oerr

import (
	"fmt"
	"testing"
)

func TestTheClientMarkerSurvivesWrappingAndChangesNothingElse(t *testing.T) {
	plain := Errorf("object.put", Unavailable, "try again")
	marked := ByClient(plain)
	if KindOf(marked) != Unavailable || marked.Error() != plain.Error() || Message(marked) != Message(plain) {
		t.Errorf("%v became %v of kind %v", plain, marked, KindOf(marked))
	}
	for err, want := range map[error]bool{
		E("s3", Internal, fmt.Errorf("deep: %w", marked)): true,
		Wrap("s3", E("apply", EncryptionChanged, nil)):    true,
		plain:         false,
		ByClient(nil): false,
	} {
		if IsByClient(err) != want {
			t.Errorf("%v: expected %t", err, want)
		}
	}
}
