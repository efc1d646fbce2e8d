package s3

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/template"
)

func (ps patterns) markdown() string {
	if len(ps) == 0 {
		return ""
	}
	return "`" + strings.Join(ps, "`, `") + "`"
}

func featureRows(table []unsupportedFeature) (rows []string) {
	for _, f := range table {
		rows = append(rows, fmt.Sprintf("| %s | %s | %s | %s |", f.feature, f.names.markdown(), f.scope.label, f.allowed.markdown()))
	}
	return rows
}

// matrixPage is the data of testdata/s3-matrix.md.tmpl.
type matrixPage struct {
	SupportedCount                             int
	Supported, Unsupported, Conditional, Notes []string
	AlwaysOff, Headers, Params                 []string
	Subresources, Options                      string
}

// addOperations lists the supported operations by level, and merges equal notes.
func (p *matrixPage) addOperations(ops []operation) {
	var byLevel [numLevels][]string
	noted := map[string][]string{}
	for _, op := range ops {
		if op.handle == nil {
			p.Unsupported = append(p.Unsupported, op.name)
			continue
		}
		if op.note == absentNote || op.note == offNote {
			p.AlwaysOff = append(p.AlwaysOff, op.name)
			continue
		}
		p.SupportedCount++
		entry := op.name
		if op.action != "s3:"+op.name {
			entry += " (`" + op.action + "`)"
		}
		byLevel[op.level] = append(byLevel[op.level], entry)
		if op.ifs {
			p.Conditional = append(p.Conditional, op.name)
		}
		if op.note != "" {
			noted[op.note] = append(noted[op.note], op.name)
		}
	}
	for level, label := range [numLevels]string{"Service", "Buckets", "Objects"} {
		slices.Sort(byLevel[level])
		p.Supported = append(p.Supported, fmt.Sprintf("**%s:** %s.", label, strings.Join(byLevel[level], ", ")))
	}
	for note, names := range noted {
		p.Notes = append(p.Notes, strings.Join(names, ", ")+": "+note)
	}
	slices.Sort(p.AlwaysOff)
	slices.Sort(p.Notes)
	slices.Sort(p.Unsupported)
}

//test:generate
func TestTheMatrixInDocsIsTheTable(t *testing.T) {
	page := matrixPage{Headers: featureRows(unsupportedHeaders), Params: featureRows(unsupportedParams),
		Subresources: subresources(operations()).names.markdown(), Options: checksumOptions.markdown()}
	page.addOperations(operations())
	tmpl := template.New("s3-matrix.md.tmpl").Funcs(template.FuncMap{"join": strings.Join})
	var b bytes.Buffer
	if err := template.Must(tmpl.ParseFiles("testdata/s3-matrix.md.tmpl")).Execute(&b, page); err != nil {
		t.Fatal(err)
	}
	golden(t, filepath.Join("..", "docs", "s3-matrix.md"), b.Bytes())
}
