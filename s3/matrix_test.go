package s3

import (
	"bytes"
	"fmt"
	"path/filepath"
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

func TestTheMatrixInDocsIsTheTable(t *testing.T) {
	page := struct {
		Supported, Unsupported, Headers, Params []string
		Subresources, Checksums, Options        string
	}{Headers: featureRows(unsupportedHeaders), Params: featureRows(unsupportedParams),
		Subresources: subresources(operations()).names.markdown(), Checksums: unsupportedChecksums.markdown(), Options: checksumOptions.markdown()}
	for _, op := range operations() {
		path := [...]string{"/", "/BUCKET", "/BUCKET/KEY"}[op.level]
		if op.query != "" {
			path += "?" + strings.ReplaceAll(op.query, " ", "&")
		}
		if op.header != "" {
			path += "` with `" + strings.ToLower(op.header)
		}
		if op.ifs {
			op.note = strings.TrimSpace("Conditional. " + op.note)
		}
		row := fmt.Sprintf("| %s | `%s %s` | %s | %s |", op.name, op.method, path, op.action, op.note)
		if op.handle != nil {
			page.Supported = append(page.Supported, row)
		} else {
			page.Unsupported = append(page.Unsupported, row)
		}
	}
	var b bytes.Buffer
	if err := template.Must(template.ParseFiles("testdata/s3-matrix.md.tmpl")).Execute(&b, page); err != nil {
		t.Fatal(err)
	}
	golden(t, filepath.Join("..", "docs", "s3-matrix.md"), b.Bytes())
}
