package verbs

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
)

const header = "/usr/include/infiniband/verbs.h"

// probe has the compiler work the expressions out and reads the results from the object file, so that nothing has to
// run: a compiler for another architecture will do.
func probe(t *testing.T, compiler []string, table []layoutEntry) ([]int64, error) {
	t.Helper()
	var src strings.Builder
	src.WriteString("#include <stddef.h>\n#include <infiniband/verbs.h>\nconst long long values[] __attribute__((section(\"layout\"))) = {\n")
	for _, e := range table {
		fmt.Fprintf(&src, "\t(long long)(%s),\n", e.expr)
	}
	src.WriteString("};\n")
	dir := t.TempDir()
	in, out := filepath.Join(dir, "probe.c"), filepath.Join(dir, "probe.o")
	if err := os.WriteFile(in, []byte(src.String()), 0o600); err != nil {
		return nil, err
	}
	cmd := exec.Command(compiler[0], append(compiler[1:], "-c", "-o", out, in)...)
	if text, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%v: %w: %s", cmd.Args, err, text)
	}
	file, err := elf.Open(out)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	section := file.Section("layout")
	if section == nil {
		return nil, errors.New("the object file has no section of that name")
	}
	data, err := section.Data()
	if err != nil {
		return nil, err
	}
	values := make([]int64, len(table))
	return values, binary.Read(bytes.NewReader(data), file.ByteOrder, values)
}

func TestLayoutIsThatOfTheHeaders(t *testing.T) {
	if _, err := os.Stat(header); err != nil {
		testenv.Missing(t, "%v: install libibverbs-dev (scripts/test-tools does)", err)
	}
	// The genuine headers are the same for both; the cross compiler's own folders have none of them.
	cross := t.TempDir()
	if err := os.Symlink(filepath.Dir(header), filepath.Join(cross, "infiniband")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		arch     string
		compiler []string
	}{
		{runtime.GOARCH, []string{"cc"}},
		{"amd64", []string{"x86_64-linux-gnu-gcc", "-isystem", cross}},
		{"arm64", []string{"aarch64-linux-gnu-gcc", "-isystem", cross}},
	} {
		t.Run(c.compiler[0]+" for "+c.arch, func(t *testing.T) {
			if _, err := exec.LookPath(c.compiler[0]); err != nil {
				testenv.Missing(t, "%v; run scripts/test-tools", err)
			}
			table := layoutTable()
			values, err := probe(t, c.compiler, table)
			if err != nil {
				t.Fatal(err)
			}
			for i, e := range table {
				if values[i] != e.have {
					t.Errorf("%s is %d, and %s is %d", e.name, e.have, e.expr, values[i])
				}
			}
		})
	}
}

func TestEveryLayoutConstantIsCompared(t *testing.T) {
	compared := map[string]bool{}
	for _, e := range layoutTable() {
		compared[e.name] = true
	}
	file, err := parser.ParseFile(token.NewFileSet(), "layout.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	count := 0
	for _, d := range file.Decls {
		for _, s := range d.(*ast.GenDecl).Specs {
			for _, name := range s.(*ast.ValueSpec).Names {
				if count++; !compared[name.Name] {
					t.Errorf("%s is in layout.go and not in layoutTable", name.Name)
				}
			}
		}
	}
	if count < 100 {
		t.Errorf("only %d constants found", count)
	}
}
