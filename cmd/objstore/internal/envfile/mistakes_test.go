package envfile

import (
	"strings"
	"testing"
)

func TestEachLineWithoutItsEffectIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"# a\r\n\r\nexport OBJ_A=secret\r\n":        "line 3: systemd ignores it; remove",
		"A='x\ny'\nOBJ_A: secret":                   "line 3: systemd ignores it; write",
		"OBJ-A=secret\n":                            "line 1: systemd ignores it; write",
		"OBJSTORE_FLAGS=--a\n  --b secret\n":        "line 2: systemd ignores it; write",
		"\ufeffOBJ_A=secret\n":                      "line 1: systemd ignores it, because",
		"Obj_a=secret\n":                            "line 1: nothing reads Obj_a; write OBJ_A",
		"OBJSTORE_FLAG=secret\n":                    "line 1: nothing reads OBJSTORE_FLAG",
		"OBJ_A=\"secret\n#OBJ_B=1\n":                "line 1: the value of OBJ_A runs on",
		"OBJ_A=secret\\\nOBJ_B=1\n":                 "line 1: the value of OBJ_A runs on",
		"#OBJ_A=1 \\\nOBJ_B=secret\n":               "line 2: systemd before",
		"OBJ_A=secret\xff\n":                        "line 1: systemd refuses",
		"\nOBJ_A=secret\nOBJ_A=\n":                  "line 2: it has no effect, because line 3",
		"\ufeff# a\n; b\n#OBJ_A=1 \\\n#  2\n":       "",
		"OBJSTORE_DIRS=\"\"\nOBJSTORE_DIRS=/a\n":    "",
		"OBJ_A=1\nOBJ_A='1'\nhttps_proxy=x\n":       "",
		"OBJSTORE_FLAGS=\"--a \\\n  --b=c\n--d\"\n": "",
	} {
		mistakes := parse(text).Mistakes()
		got := strings.Join(mistakes, "\n")
		if len(mistakes) > 1 || !strings.HasPrefix(got, want) || (got == "") != (want == "") || strings.Contains(got, "secret") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestThePackagedFileHasNoMistake(t *testing.T) {
	f, err := Read("../../../../deploy/systemd/objstore.env")
	if err != nil {
		t.Fatal(err)
	}
	if mistakes := f.Mistakes(); len(mistakes) > 0 {
		t.Error(mistakes)
	}
}
