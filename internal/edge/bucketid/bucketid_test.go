package bucketid

import "testing"

func FuzzParse(f *testing.F) {
	whole := Identity{Of("a"), 1, 2, "b.0"}
	if got := Parse(whole.String() + "&later=1"); got != whole {
		f.Fatalf("got %+v, want %+v", got, whole)
	}
	f.Add(whole.String())
	f.Add("id=00&created=1&recovered=0")
	f.Fuzz(func(t *testing.T, text string) {
		i := Parse(text)
		if Parse(i.String()) != i || (i != Identity{} && len(i.ID) != len(whole.ID)) {
			t.Fatalf("%q gave %+v", text, i)
		}
	})
}
