package format

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// features returns the names of this package's feature constants by level.
func features(t *testing.T) map[string][]string {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	var files []*ast.File
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	pkg, err := new(types.Config).Check("format", fset, files, nil)
	if err != nil {
		t.Fatal(err)
	}
	byLevel := map[string][]string{}
	for _, name := range pkg.Scope().Names() {
		if c, ok := pkg.Scope().Lookup(name).(*types.Const); ok && !slices.Contains([]string{"Oldest", "Newest", "Serving", "Frozen"}, name) {
			byLevel[c.Val().String()] = append(byLevel[c.Val().String()], name)
		}
	}
	return byLevel
}

func TestReleasedLevelsAreClosed(t *testing.T) {
	released := []string{
		1: "",
		2: "FiveReplicas FreshReplicaIDs Identities Moves Recovery Versioning",
		3: "CopyMarks Encryption OwnerLimits Ownership WebIdentity WideAccessKeys",
		4: "ClaimPatterns FailedMounts KeyRotation Reencoding ResizedDrives SealedSecrets Targets",
		5: "DisabledKeys DrivePaths SafeGrowth SevenReplicas",
	}
	if len(released) != Frozen+1 {
		t.Fatalf("this test lists %d levels, but %d are frozen", len(released)-1, Frozen)
	}
	declared := features(t)
	for level := Oldest; level <= Newest; level++ {
		names := strings.Join(declared[strconv.Itoa(level)], " ")
		delete(declared, strconv.Itoa(level))
		switch {
		case level <= Frozen && names != released[level]:
			t.Errorf("level %d was released with\n%s, but now has\n%s; a new feature needs level %d", level, released[level], names, Frozen+1)
		case level > Frozen && names == "":
			t.Errorf("level %d has no feature, so it would lock the last release out for nothing", level)
		}
	}
	for level, names := range declared {
		t.Errorf("%v need level %s, which is outside Oldest to Newest", names, level)
	}
}
