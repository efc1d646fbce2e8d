package shellword

import (
	"os/exec"
	"testing"
)

func TestAShellReadsBackOneUnchangedWord(t *testing.T) {
	for _, word := range []string{"", "n3", "/mnt/my drive", "it's", "$HOME", "a;true", "*", "~", `a\b"`, "a\ttrue"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "set -- "+Quote(word)+`; printf %s "$#:$1"`).Output()
		if err != nil || string(out) != "1:"+word {
			t.Errorf("%q: the shell read %q: %v", word, out, err)
		}
	}
}
