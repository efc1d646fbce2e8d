package applylog

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/metadata"
)

// inspect walks the product's source files that match the patterns, which start at the module's root.
func inspect(t *testing.T, patterns []string, visit func(ast.Node) bool) {
	t.Helper()
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join("../..", pattern))
		check(t, err)
		if len(paths) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			check(t, err)
			ast.Inspect(file, visit)
		}
	}
}

func TestLogsHoldEveryCommand(t *testing.T) {
	accepted := map[string]bool{} // by the op's value as Go source
	versions := map[[2]byte]bool{}
	for _, log := range frozenLogs(t) {
		for _, e := range log.Entries {
			switch {
			case refusal(t, log.Group, e.Result) != "":
			case log.Group == 0:
				command, err := cluster.DecodeCommand(e.Command)
				check(t, err)
				accepted[strconv.Quote(string(command.Op))] = true
			default:
				accepted[fmt.Sprint(e.Command[1])] = true
				versions[[2]byte(e.Command)] = true
			}
		}
	}
	newOps := []string{"OpRaiseFormat", "OpRetireReplicas", "OpStartMoves", "OpFinishMoves", "OpCancelMoves", "OpDriveMode",
		"OpDriveHealth", "OpSetRack", "OpSetMaintenance", "OpAddPGs", "OpSetProfile", "OpAddSources", "OpRestorePGs",
		"OpDeleteVersion", "OpSetTags", "OpSetRetention", "OpSetLegalHold", "OpConfigure", "OpExpire", "OpCountUsage",
		"OpCreateUser", "OpUpdateUser", "OpDeleteUser", "OpCreateGroup", "OpUpdateGroup", "OpDeleteGroup", "OpCreateKey", "OpUpdateKey",
		"OpDeleteKey", "OpPutPolicy", "OpDeletePolicy", "OpSetBucketPolicy", "OpSetPublicAccessBlock", "OpSetCORS"}
	inspect(t, []string{"metadata/*.go", "cluster/*.go"}, func(node ast.Node) bool {
		spec, ok := node.(*ast.ValueSpec)
		if !ok || spec.Type == nil || types.ExprString(spec.Type) != "Op" || len(spec.Values) == 0 {
			return true
		}
		name, value := spec.Names[0].Name, types.ExprString(spec.Values[0])
		if slices.Contains(newOps, name) {
			return false
		}
		if !accepted[value] {
			t.Errorf("no frozen log has a successful %s", name)
		}
		delete(accepted, value)
		return false
	})
	for value := range accepted {
		t.Errorf("the source declares no op %s", value)
	}
	for _, op := range []metadata.Op{metadata.OpCompleteUpload, metadata.OpLanded, metadata.OpAbandon} {
		if !versions[[2]byte{1, byte(op)}] || !versions[[2]byte{2, byte(op)}] {
			t.Errorf("op %d is not frozen in both of its versions", op)
		}
	}
	newerThanRelease := map[[2]byte]bool{{3, byte(metadata.OpCompleteUpload)}: true} // by version and op
	for op := metadata.OpDeleteVersion; op <= metadata.OpCountUsage; op++ {
		newerThanRelease[[2]byte{1, byte(op)}] = true
	}
	for header := range 1 << 16 {
		command := [2]byte{byte(header >> 8), byte(header)}
		if known := metadata.CheckSupported(command[:]) == nil; known != (versions[command] || newerThanRelease[command]) {
			t.Errorf("op %d, version %d: known is %t, which the frozen logs and the exemptions contradict", command[1], command[0], known)
		}
	}
}

// applyTexts returns the messages in the code that apply runs: every string literal with a space.
func applyTexts(t *testing.T) []string {
	var texts []string
	inspect(t, []string{
		"metadata/apply_*.go", "metadata/machine.go", "metadata/validate.go", "metadata/command.go", "metadata/codec.go", "metadata/values.go",
		"cluster/apply_*.go", "cluster/machine.go", "cluster/state.go", "cluster/plan.go", "cluster/bucketname.go", "cluster/codec.go",
	}, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl: // apply neither runs queries nor encodes or prints commands
			return node.Recv == nil || types.ExprString(node.Recv.List[0].Type) != "*Query" && node.Name.Name != "Encode" && node.Name.Name != "String"
		case *ast.CallExpr: // these errors stop the replica and are never a result
			return types.ExprString(node.Fun) != "oerr.Errorf" || !slices.Contains([]string{"oerr.Internal", "oerr.Corrupt"}, types.ExprString(node.Args[1]))
		case *ast.BasicLit:
			if node.Kind == token.STRING && strings.Contains(node.Value, " ") {
				text, err := strconv.Unquote(node.Value)
				check(t, err)
				texts = append(texts, text)
			}
		}
		return true
	})
	return texts
}

func TestLogsHoldEveryRefusal(t *testing.T) {
	unreachable := map[string]string{
		"metadata: apply entry %d, op %d: %w":                         "stops the replica",
		"entry %d: %w":                                                "stops the replica",
		"entry %d needs a stored row: %w":                             "stops the replica",
		"read format version %d, expected %d":                         "concerns rows, not commands",
		"op %d is none that apply knows":                              "decoding refuses the op first",
		"read op %d, expected 1 to %d":                                "decoding refuses the op first",
		"delete version: no version ID":                               "the release has no such op",
		"read upload flags %#x, expected none but %#x":                "stops the replica",
		"read sequence number 0 in a completed upload, expected none": "the release has no such flag",
		"create bucket %s: there is no metadata group":                "formation makes at least one",
	}
	var refusals []string
	for _, log := range frozenLogs(t) {
		for _, e := range log.Entries {
			refusals = append(refusals, refusal(t, log.Group, e.Result))
		}
	}
	verbs := strings.NewReplacer("%d", `-?\d+`, "%#x", `0x\w+`, "%q", `["'].*["']`, "%t", `\w+`, "%s", ".*", "%v", ".*", "%w", ".*")
	texts := applyTexts(t)
	for _, text := range texts {
		frozen := slices.ContainsFunc(refusals, regexp.MustCompile(verbs.Replace(regexp.QuoteMeta(text))).MatchString)
		if !frozen && unreachable[text] == "" {
			t.Errorf("no frozen log has the refusal %q", text)
		}
	}
	for text := range unreachable {
		if !slices.Contains(texts, text) {
			t.Errorf("%q is listed as unreachable but is not in the source", text)
		}
	}
	t.Logf("%d texts, %d of them unreachable", len(texts), len(unreachable))
}
