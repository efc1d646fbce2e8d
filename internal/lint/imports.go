package lint

import (
	"fmt"
	"path"
	"strconv"
	"strings"
)

// layers ranks the folders: a package may import its own rank and what is below. A folder that is
// not listed has the rank of its parent.
var layers = map[string]int{
	"internal":              1,
	"blob/readlease":        1,
	"iam/audit":             1,
	"iam/oidc":              1,
	"iam/policy":            1,
	"shard/internal/splice": 1,

	"cluster":  2,
	"erasure":  2,
	"metadata": 2,
	"shard":    2,

	"blob":   3,
	"bucket": 3,
	"iam":    3,
	"keys":   3,

	"repair": 4,

	"blob/blobtest": 5,
	"object":        5,

	"admin":  6,
	"client": 6,
	"s3":     6,

	"console":     7,
	"copier":      7,
	"replication": 7,

	"node": 8,

	"cmd":                       9,
	"e2e":                       9,
	"internal/test/stores":      9,
	"internal/test/testclient":  9,
	"internal/test/testcluster": 9,
	"scripts":                   9,
}

// layer returns a folder's rank. Unknown top-level folders have none, so that a new one is placed on purpose.
func layer(dir string) (int, bool) {
	for ; dir != "."; dir = path.Dir(dir) {
		if rank, ok := layers[dir]; ok {
			return rank, true
		}
	}
	return 0, false
}

// forbidden are imports that a folder may not have although its layer would allow them. "" is every folder.
type forbidden struct {
	dir    string   // the folder and what is below it
	except []string // folders that may
	path   string   // the import and what is below it
	why    string
	tests  bool // in test files too
}

func forbiddenImports() []forbidden {
	return []forbidden{
		{path: "unsafe", except: []string{"internal/verbs"}, why: "unsafe code lives in internal/verbs only", tests: true},
		{dir: "internal/verbs/bond", path: "unsafe", why: "it does not call libibverbs", tests: true},
		{dir: "internal/verbs/rdmaport", path: "unsafe", why: "it reaches libibverbs through package verbs", tests: true},
		{path: "C", why: "the one binary builds with CGO_ENABLED=0", tests: true},
		{path: "net/http", except: []string{"s3", "admin", "cmd", "node", "console", "replication", "scripts", "e2e", "client", "copier",
			"internal/edge/forwarded", "keys/kms", "iam/oidc", "internal/test/stores", "internal/test/testclient",
			"internal/test/testcluster"}, why: "HTTP ends at s3 and admin"},
		{dir: "admin", path: "objstore/s3", why: "admin gets authentication as a function"},
		{dir: "console", path: "objstore/replication", why: "the console uses only the admin and S3 APIs"},
		{dir: "replication", path: "objstore/console", why: "replication has no pages"},
		{dir: "s3", path: "objstore/admin", why: "the two ports know nothing of each other"},
		{dir: "s3", path: "objstore/shard/rdma", why: "shard transports are below the engine"},
		{dir: "s3", path: "objstore/metadata/host", why: "the edge reaches metadata through the engine"},
		{dir: "metadata/host", path: "objstore/metadata", why: "the Raft host knows no object"},
		{dir: "erasure", path: "objstore/shard", why: "the codec is a pure function over buffers"},
		{dir: "erasure", path: "objstore/cluster", why: "the codec is a pure function over buffers"},
		{dir: "erasure", path: "objstore/metadata", why: "the codec is a pure function over buffers"},
		{dir: "blob", path: "objstore/metadata/router", why: "the blob layer proposes nothing; its callers do"},
		{dir: "shard", path: "objstore/metadata", why: "shards know no keys"},
		{dir: "internal", path: Module, except: []string{"internal/test"}, why: "internal holds only the leaves; move this package to its layer", tests: true},
		{dir: "internal/lint", path: "objstore", why: "the lint test imports nothing that it judges"},
		{path: "log", except: []string{"cluster/gossip"}, why: "engines return errors and emit events; the node logs through slog"},
		{path: "log/slog", except: []string{"cmd", "node", "replication", "s3", "admin", "cluster/gossip", "internal/config", "scripts", "e2e"}, why: "engines return errors and emit events; the node logs"},
		{path: "github.com/prometheus/client_golang/prometheus/promauto", why: "no global registry"},
		{path: "github.com/prometheus/client_golang", except: []string{"admin/metrics", "admin/server", "node"}, why: "metrics are plain structs below admin"},
		{path: "math/rand", except: []string{"math/rand/v2"}, why: "use math/rand/v2 with a seed, or crypto/rand", tests: true},
	}
}

// CheckImports checks the layers and the forbidden imports.
func CheckImports(files []*File) []Problem {
	var out []Problem
	rules := forbiddenImports()
	for _, f := range files {
		if f.AST == nil {
			continue
		}
		mine, known := layer(f.Dir())
		if !known {
			out = append(out, Problem{f.Path, 1, fmt.Sprintf("folder %q is in no layer (internal/lint/imports.go)", f.Dir())})
			continue
		}
		for _, spec := range f.AST.Imports {
			path, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				continue
			}
			at := Problem{Path: f.Path, Line: f.line(spec.Pos())}
			if rest, ok := strings.CutPrefix(path, Module+"/"); ok && !f.Test() {
				if theirs, known := layer(rest); !known || theirs > mine {
					at.Text = fmt.Sprintf("%s imports %s, which is above it", f.Dir(), path)
					out = append(out, at)
				}
			}
			for _, r := range rules {
				if r.hits(f, path) {
					at.Text = fmt.Sprintf("imports %s: %s", path, r.why)
					out = append(out, at)
				}
			}
		}
	}
	return out
}

func (r *forbidden) hits(f *File, path string) bool {
	if f.Test() && !r.tests || !under(f.Dir(), r.dir) {
		return false
	}
	// The standard library's packages are meant one by one; a module's with all that is below.
	if exact := !strings.Contains(r.path, ".") && !strings.HasPrefix(r.path, Module); exact && path != r.path || !exact && !under(path, r.path) {
		return false
	}
	// A package below a forbidden one may import its own tree: metadata/host/x may import metadata/host.
	if strings.HasPrefix(r.path, Module) && under(path, Module+"/"+r.dir) && r.dir != "" {
		return false
	}
	for _, e := range r.except {
		if under(f.Dir(), e) || path == e {
			return false
		}
	}
	return true
}

// under reports whether dir is root or below it; every folder is under "".
func under(dir, root string) bool {
	return root == "" || dir == root || strings.HasPrefix(dir, root+"/")
}
