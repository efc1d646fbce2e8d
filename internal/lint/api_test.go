package lint

import (
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/types/typeutil"
)

// releasedAPI has a line for each declaration that the last release promised, as Go's own api folder does.
const releasedAPI = "testdata/released-api.txt"

var freezeAPI = flag.Bool("freeze-api", false, "rewrite "+releasedAPI+" from this tree, which is being released")

// The promise covers package client, and admin.Client with the types that it reaches.
//
//test:norace
func TestThePromisedGoAPIIsThatOfTheLastRelease(t *testing.T) {
	if _, err := loadTree(); err != nil { // Go's test cache does not see what go list reads.
		t.Fatal(err)
	}
	client, admin := importCompiled(t, Module+"/client"), importCompiled(t, Module+"/admin")
	current := api{}
	for _, name := range client.Scope().Names() {
		current.addObject(client.Scope().Lookup(name))
	}
	for _, name := range []string{"NewClient", "Client", "Error"} {
		current.addObject(admin.Scope().Lookup(name))
	}
	if *freezeAPI {
		if err := os.WriteFile(releasedAPI, []byte(strings.Join(slices.Sorted(maps.Keys(current)), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(releasedAPI)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
		if !current[line] {
			t.Errorf("removed or changed since the last release (docs/compatibility.md): %s", line)
		}
	}
}

// importCompiled reads a package's types from Go's build cache.
func importCompiled(t *testing.T, path string) *types.Package {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", path)
	list.Stderr = t.Output()
	file, err := list.Output()
	if err != nil {
		t.Fatalf("%s: %v", list, err)
	}
	open := func(string) (io.ReadCloser, error) { return os.Open(strings.TrimSpace(string(file))) }
	imported, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
	if err != nil {
		t.Fatal(err)
	}
	return imported
}

// api is a set of lines, one for each exported declaration, field and method. A line has no
// parameter names, and no import paths. An alias lists the members of its target under its own
// name, so the target may move.
type api map[string]bool

func (a api) add(format string, args ...any) { a[fmt.Sprintf(format, args...)] = true }

// addObject adds a declaration, and the types of this module that it reaches.
func (a api) addObject(object types.Object) {
	if object == nil || !object.Exported() {
		return
	}
	name := object.Pkg().Name() + "." + object.Name()
	switch object := object.(type) {
	case *types.Const:
		a.add("%s const %s = %s", name, a.describe(object.Type()), object.Val().ExactString())
	case *types.TypeName:
		a.addType(name, object)
	default:
		a.add("%s %s", name, a.describe(object.Type()))
	}
}

// addType adds a type with its fields, methods and constants.
func (a api) addType(name string, object *types.TypeName) {
	if a[name+" type"] {
		return
	}
	a.add("%s type", name)
	typ := object.Type()
	if fields, ok := typ.Underlying().(*types.Struct); ok {
		a.addFields(name, fields)
	} else {
		a.add("%s is %s", name, a.describe(typ.Underlying()))
	}
	ofValue := types.NewMethodSet(typ)
	for _, selection := range typeutil.IntuitiveMethodSet(types.Unalias(typ), nil) {
		method := selection.Obj()
		if !method.Exported() || printsTable(name, method) {
			continue
		}
		a.add("%s.%s method %s", name, method.Name(), a.describe(method.Type()))
		if ofValue.Lookup(method.Pkg(), method.Name()) != nil {
			a.add("%s.%s needs no pointer", name, method.Name())
		}
	}
	scope := object.Pkg().Scope()
	for _, name := range scope.Names() {
		if constant, ok := scope.Lookup(name).(*types.Const); ok && types.Identical(constant.Type(), typ) {
			a.addObject(constant)
		}
	}
}

// printsTable reports whether a method formats an answer for the command line, which is not promised.
func printsTable(receiver string, method types.Object) bool {
	return !strings.HasPrefix(receiver, "client.") && receiver != "admin.Client" &&
		strings.HasPrefix(method.Name(), "Write") && strings.Contains(method.Type().String(), "io.Writer")
}

func (a api) addFields(name string, fields *types.Struct) {
	for field := range fields.Fields() {
		if field.Exported() {
			a.add("%s.%s field %s", name, field.Name(), a.describe(field.Type()))
		}
		if promoted, ok := field.Type().Underlying().(*types.Struct); ok && field.Embedded() {
			a.addFields(name, promoted)
		}
	}
}

// describe returns the text of a type, and adds the types of this module that it names.
func (a api) describe(typ types.Type) string {
	var parts []string
	switch typ := typ.(type) {
	case interface{ Obj() *types.TypeName }:
		if object := typ.Obj(); object.Pkg() != nil && under(object.Pkg().Path(), Module) {
			a.addType(object.Pkg().Name()+"."+object.Name(), object)
		}
	case *types.Map:
		return "map[" + a.describe(typ.Key()) + "]" + a.describe(typ.Elem())
	case interface{ Elem() types.Type }:
		a.describe(typ.Elem())
	case *types.Signature:
		text := "func" + a.describe(typ.Params()) + " " + a.describe(typ.Results())
		if typ.Variadic() {
			text += " variadic"
		}
		return text
	case *types.Tuple:
		for variable := range typ.Variables() {
			parts = append(parts, a.describe(variable.Type()))
		}
		return "(" + strings.Join(parts, ", ") + ")"
	case *types.Interface: // A new method would break other programs' implementations.
		for method := range typ.Methods() {
			parts = append(parts, method.Name())
		}
		return "interface{" + strings.Join(parts, ", ") + "}"
	}
	return types.TypeString(typ, (*types.Package).Name)
}
