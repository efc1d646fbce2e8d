package config

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestThePackagedEnvironmentFileShowsTheDefaults(t *testing.T) {
	file, err := os.ReadFile("../../deploy/systemd/objstore.env")
	if err != nil {
		t.Fatal(err)
	}
	defaults := map[string]string{}
	for _, e := range table(Default()) {
		defaults[e.name] = e.def
	}
	lines := regexp.MustCompile(`(?m)^(#?)(OBJ_\w*)=(.*)$`).FindAllStringSubmatch(string(file), -1)
	if len(lines) == 0 || len(lines) != strings.Count(string(file), Prefix) {
		t.Fatalf("found %d settings; write each as #NAME=DEFAULT", len(lines))
	}
	for _, line := range lines {
		comment := line[1]
		name := line[2]
		value := line[3]
		switch def, known := defaults[name]; {
		case !known:
			t.Errorf("%s is not a setting", name)
		case value != def:
			t.Errorf("%s: the file shows %q, but the default is %q", name, value, def)
		case comment == "":
			t.Errorf("%s is not commented out, so installed nodes would miss a new default", name)
		}
	}
}
