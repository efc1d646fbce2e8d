package limits

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"net/http"
	"strings"
	"testing"

	"objstore/internal/edge/batchget"
	"objstore/internal/test/must"
)

// s3Row is a row of the S3 table that has a handler.
type s3Row struct{ name, method, level, query string }

// s3Table reads the table from its source, because package s3 does not export it.
func s3Table(t *testing.T) (rows []s3Row) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../s3/table.go", nil, 0)
	must.Succeed(t, err)
	constants := map[string]string{"del": "delete", "opBatchGet": "BatchGetObjects", "batchget.Query": batchget.Query}
	for n := range ast.Preorder(file) {
		literal, ok := n.(*ast.CompositeLit)
		if !ok {
			continue
		}
		fields := map[string]string{}
		for _, element := range literal.Elts {
			if field, ok := element.(*ast.KeyValueExpr); ok {
				value := types.ExprString(field.Value)
				fields[types.ExprString(field.Key)] = cmp.Or(constants[value], strings.Trim(value, `"`))
			}
		}
		if fields["handle"] != "" {
			rows = append(rows, s3Row{fields["name"], strings.ToUpper(fields["method"]), fields["level"], fields["query"]})
		}
	}
	return rows
}

// s3Case turns the plain request of a row into its largest.
type s3Case struct {
	status  int // default 200
	inCI    bool
	callers int                                     // see route
	enlarge func(t *testing.T, n *node, r *request) // nil if request and answer are always small
}

// s3Routes returns a route for each operation of the S3 port, for users with the policy s3-admin.
func s3Routes(t *testing.T) (routes []route) {
	cases := s3Cases()
	rows := append([]s3Row{
		{"MinIOUsage", http.MethodGet, "onService", ""}, // before ListBuckets creates too many buckets
		{"ListObjectsWithMetadata", http.MethodGet, "onBucket", ""},
		{"ListVersionsWithMetadata", http.MethodGet, "onBucket", ""},
		{"AssumeRole", http.MethodPost, "onService", ""},
		{"AssumeRoleWithWebIdentity", http.MethodPost, "onService", ""},
		{"GetCallerIdentity", http.MethodPost, "onService", ""},
		{"Preflight", http.MethodOptions, "onObject", ""},
	}, s3Table(t)...)
	for _, row := range rows {
		c, ok := cases[row.name]
		if !ok {
			t.Errorf("%s is served, but s3Cases has no case for it", row.name)
			continue
		}
		delete(cases, row.name)
		routes = append(routes, route{name: row.name, status: cmp.Or(c.status, http.StatusOK), inCI: c.inCI, callers: c.callers,
			prepare: func(t *testing.T, n *node) sender {
				r := row.plainRequest(t, n)
				if c.enlarge != nil {
					c.enlarge(t, n, &r)
				}
				return n.signed(r)
			}})
	}
	for name := range cases {
		t.Errorf("s3Cases has %s, which is not served", name)
	}
	return routes
}

// plainRequest addresses a bucket or object that has the largest settings. Deletions get a bucket
// of their own.
func (row s3Row) plainRequest(t *testing.T, n *node) request {
	r := request{method: row.method, path: "/", query: strings.ReplaceAll(row.query, " ", "&"),
		header: map[string]string{"User-Agent": strings.Repeat("u", 8<<10)}}
	switch {
	case row.level == "onService":
	case row.method == http.MethodDelete:
		r.path = n.configuredBucket(t, "deletions")
	default:
		r.path = n.configuredBucket(t, "configured")
	}
	if row.level == "onObject" {
		r.path += "/" + longKey(0)
	}
	return r
}
