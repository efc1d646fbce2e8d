package applylog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const frozenAdvice = "anything new belongs to a format level above format.Frozen; see docs/compatibility.md"

// inspect walks the product's source files that match the patterns, which start at the module's root.
func inspect(t *testing.T, patterns []string, visit func(ast.Node) bool) {
	t.Helper()
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join("../../..", pattern))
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

// What the format level above format.Frozen adds, and no release can have logged. Freezing a release empties these lists.
var (
	unreleasedOps        []metadata.Op
	unreleasedVersions   map[metadata.Op][]byte // of released ops
	unreleasedFlags      = byte(0x80)           // of the version byte: Command.CodeOnly
	unreleasedQueries    []metadata.QueryOp
	unreleasedClusterOps []cluster.Op
	unreleasedFields     []string // JSON paths in a cluster.Command
)

// unfrozenFiles refuse commands only at format.ErrorCodes or above. No row holds their texts, which may therefore be
// reworded at any time and need no frozen log. Freezing a release keeps this list.
var unfrozenFiles []string

// lastReleasedQuery is the highest query that a leader at format.Frozen must answer.
const lastReleasedQuery metadata.QueryOp = 31

func TestAdditionsNeedANewLevel(t *testing.T) {
	additions := len(unreleasedOps) + len(unreleasedVersions) + len(unreleasedQueries) + len(unreleasedClusterOps) + len(unreleasedFields)
	if (additions > 0 || unreleasedFlags != 0) && format.Newest == format.Frozen {
		t.Errorf("something is listed as unreleased, but format.Newest is frozen; %s", frozenAdvice)
	}
	for _, op := range unreleasedClusterOps {
		data, err := (&cluster.Command{Op: op, RequestID: hexID(1)}).Encode()
		check(t, err)
		if err := (&cluster.View{Format: format.Frozen}).CheckEntry(data); !oerr.Is(err, oerr.NotImplemented) {
			t.Errorf("a leader at level %d would propose %s (%v); %s", format.Frozen, op, err, frozenAdvice)
		}
	}
	inspect(t, []string{"metadata/*.go"}, func(node ast.Node) bool {
		if spec, ok := node.(*ast.ValueSpec); ok && spec.Type != nil && types.ExprString(spec.Type) == "QueryOp" && len(spec.Values) > 0 {
			value, err := strconv.ParseUint(types.ExprString(spec.Values[0]), 0, 8)
			check(t, err)
			if op := metadata.QueryOp(value); op > lastReleasedQuery && !slices.Contains(unreleasedQueries, op) {
				t.Errorf("no release answers %s; %s", spec.Names[0].Name, frozenAdvice)
			}
		}
		return true
	})
}

// jsonPaths returns the paths of all members of a command of group 0.
func jsonPaths(t *testing.T, command []byte) (paths []string) {
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, member := range value {
				paths = append(paths, path+"."+name)
				walk(path+"."+name, member)
			}
		case []any:
			for _, element := range value {
				walk(path, element)
			}
		}
	}
	var value any
	check(t, json.Unmarshal(command, &value))
	walk("", value)
	return paths
}

// A release stops at a field that it does not know, just as it does at an unknown op.
func TestLogsHoldEveryField(t *testing.T) {
	known := slices.Clone(unreleasedFields)
	for _, log := range frozenLogs(t) {
		if strings.HasPrefix(log.Name, "cluster/every-field") {
			known = append(known, jsonPaths(t, log.Entries[len(log.Entries)-1].Command)...)
		}
	}
	command := fullCommand()
	data, err := command.Encode()
	check(t, err)
	for _, path := range jsonPaths(t, data) {
		if !slices.Contains(known, path) {
			t.Errorf("no release knows the field %s of group 0's commands; %s", path, frozenAdvice)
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
	for _, op := range unreleasedOps {
		accepted[fmt.Sprint(byte(op))], versions[[2]byte{1, byte(op)}] = true, true
	}
	for op, added := range unreleasedVersions {
		for _, version := range added {
			versions[[2]byte{version, byte(op)}] = true
		}
	}
	for _, op := range unreleasedClusterOps {
		accepted[strconv.Quote(string(op))] = true
	}
	inspect(t, []string{"metadata/*.go", "cluster/*.go"}, func(node ast.Node) bool {
		spec, ok := node.(*ast.ValueSpec)
		if !ok || spec.Type == nil || types.ExprString(spec.Type) != "Op" || len(spec.Values) == 0 {
			return true
		}
		name, value := spec.Names[0].Name, types.ExprString(spec.Values[0])
		if !accepted[value] {
			t.Errorf("no frozen log has a successful %s; %s", name, frozenAdvice)
		}
		delete(accepted, value)
		return false
	})
	for value := range accepted {
		t.Errorf("the source declares no op %s", value)
	}
	for header := range 1 << 16 {
		command := [2]byte{byte(header >> 8), byte(header)}
		if known := metadata.CheckSupported(command[:]) == nil; known != versions[[2]byte{command[0] &^ unreleasedFlags, command[1]}] {
			t.Errorf("op %d, version %d: known is %t, which the frozen logs contradict; %s",
				command[1], command[0], known, frozenAdvice)
		}
	}
}

// applyFiles returns the source files of the code that apply runs: the decoders, and every file that refuses a command.
func applyFiles(t *testing.T) []string {
	files := []string{
		"metadata/validate.go", "metadata/command.go", "metadata/codec.go", "metadata/values.go",
		"metadata/attributes.go", "metadata/unknown.go", "cluster/plan.go", "cluster/bucketname.go",
		"metadata/changelog_command.go", "metadata/changelog_codec.go", "metadata/origin.go",
		"metadata/replication_codec.go", "metadata/statedtime.go", "metadata/ruleorigin.go",
		"metadata/replication_rollback.go",
	}
	for _, dir := range []string{"metadata", "cluster"} {
		paths, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
		check(t, err)
		for _, path := range paths {
			source, err := os.ReadFile(path)
			check(t, err)
			if bytes.Contains(source, []byte("refuse(")) && !slices.Contains(unfrozenFiles, dir+"/"+filepath.Base(path)) {
				files = append(files, dir+"/"+filepath.Base(path))
			}
		}
	}
	return files
}

// outsideApply lists the functions in those files that apply does not call, besides the methods of Query.
var outsideApply = []string{"Encode", "String", "lookup", "SealSecret", "CheckEntry", "Require",
	"OpenSecretWith", "resealCommand", "Target", "ValidateBucketName"}

// applyTexts returns the messages in the code that apply runs: every string literal with a space.
func applyTexts(t *testing.T) []string {
	var texts []string
	inspect(t, applyFiles(t), func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			query := node.Recv != nil && types.ExprString(node.Recv.List[0].Type) == "*Query"
			return !query && !slices.Contains(outsideApply, node.Name.Name)
		case *ast.CallExpr: // these errors stop the replica and are never a result
			switch types.ExprString(node.Fun) {
			case "d.unknownf", "unknownFormat":
				return false
			case "oerr.Errorf":
				return !slices.Contains([]string{"oerr.Internal", "oerr.Corrupt"}, types.ExprString(node.Args[1]))
			}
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
		"metadata: apply entry %d, op %d: %w":                "stops the replica",
		"entry %d: %w":                                       "stops the replica",
		"entry %d needs a stored row: %w":                    "stops the replica",
		"%w; upgrade objstore on this node":                  "stops the replica",
		"%s: run the newer objstore":                         "stops the replica",
		"the command":                                        "stops the replica",
		"unknown group-0 command %s: run the newer objstore": "stops the replica",
		"%s has format level %d, but this objstore supports only %d to %d: run the newer objstore": "stops the replica",
		"read empty span settings, expected none":                                                  "concerns rows, not commands",
		"read an empty encryption block, expected none":                                            "concerns rows, not commands",
		"read format version %d, expected %d":                                                      "concerns rows, not commands",
		"op %d is none that apply knows":                                                           "decoding refuses the op first",
		"read op %d, expected 1 to %d":                                                             "decoding refuses the op first",
		"create bucket %s: there is no metadata group":                                             "formation makes at least one",
		"read an empty last change, expected none":                                                 "concerns rows, not commands",
		"the bucket has %d write IDs with a similar deadline":                                      "takes 16 million entries",

		"read a change log with positions %d, %d and %d and a limit of %d, expected ascending ones and a limit": "concerns rows, not commands",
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
			t.Errorf("no frozen log has the refusal %q: texts are frozen below level %d, and those above it belong into unfrozenFiles",
				text, format.ErrorCodes)
		}
	}
	for text := range unreachable {
		if !slices.Contains(texts, text) {
			t.Errorf("%q is listed as unreachable but is not in the source", text)
		}
	}
	t.Logf("%d texts, %d of them unreachable", len(texts), len(unreachable))
}
