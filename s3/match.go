package s3

import (
	"net/http"
	"slices"
	"strings"

	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// route is a row of the table, made ready for matching.
type route struct {
	operation
	need  []string
	known []string // parameters it understands, the needed ones included
}

// router chooses the operation of a request. It is read-only once made.
type router struct {
	rows        [numLevels]map[string][]*route
	unsupported []unsupportedFeature // unsupportedParams and every sub-resource of the table
}

func newRouter(ops []operation) *router {
	r := &router{unsupported: append(slices.Clone(unsupportedParams), subresources(ops))}
	for i := range r.unsupported {
		row := &r.unsupported[i]
		row.names = slices.Clone(row.names)
		for j, name := range row.names {
			row.names[j] = withoutSeparators(name)
		}
	}
	for i := range r.rows {
		r.rows[i] = map[string][]*route{}
	}
	for _, op := range ops {
		row := &route{operation: op, need: strings.Fields(op.query)}
		if op.handle != nil {
			row.handle = requireAuthorization(op.handle)
		}
		row.known = append(strings.Fields(op.params), row.need...)
		r.rows[op.level][op.method] = append(r.rows[op.level][op.method], row)
	}
	return r
}

// subresources collects the query parameters that select an operation. id and x-id select none on their own.
func subresources(ops []operation) unsupportedFeature {
	var names patterns
	for _, op := range ops {
		for name := range strings.FieldsSeq(op.query) {
			if name != "id" && !strings.HasPrefix(name, "x-id=") {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return unsupportedFeature{"the sub-resource of another operation", allRequests, slices.Compact(names), nil}
}

// match returns the operation, or nil when the table has none. If such a request has an unsupported parameter, as in
// POST ?append, it gets a route that refuses the parameter by name.
func (r *router) match(lv level, method string, q auth.Query, h http.Header) *route {
	for _, row := range r.rows[lv][method] {
		if row.matches(q, h) {
			return row
		}
	}
	unknown := &route{operation: operation{name: "unknown", method: method, level: lv}}
	if err := r.checkParams(unknown, q); err != nil {
		unknown.handle = func(*request) error { return err }
		return unknown
	}
	return nil
}

func (row *route) matches(q auth.Query, h http.Header) bool {
	for _, s := range row.need {
		if name, value, exact := strings.Cut(s, "="); !q.Has(name) || exact && q.Get(name) != value {
			return false
		}
	}
	return row.header == "" || h[row.header] != nil
}

// checkParams refuses the parameters that request an unsupported feature. Unknown and irrelevant ones are ignored.
func (r *router) checkParams(row *route, q auth.Query) error {
	for i, p := range q {
		if !slices.Contains(row.known, p.Name) {
			name, _, _ := strings.Cut(p.Name, "=") // a client may have escaped the = too
			if feature := requestedFeature(r.unsupported, &row.operation, withoutSeparators(name), p.Value); feature != "" {
				return apierr.Errorf(apierr.NotImplemented, "The query parameter %q is not implemented: this request does not support %s.", printable(p.Name), feature)
			}
			continue
		}
		for _, earlier := range q[:i] {
			if earlier.Name == p.Name && p.Name != "events" { // a watch repeats it for each kind
				return apierr.Errorf(apierr.InvalidArgument, "The query parameter %q is given twice.", p.Name).With("ArgumentName", p.Name)
			}
		}
	}
	return nil
}

// withoutSeparators lets a misspelled parameter, such as upload-id or ?acl, match the one that was meant.
func withoutSeparators(name string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune("-_ ?/", r) {
			return -1
		}
		return r
	}, name)
}

func isAmzName(name string) bool { return len(name) > 6 && strings.EqualFold(name[:6], "x-amz-") }

// printable shortens what a client sent before it is quoted back.
func printable(s string) string {
	if len(s) > 64 {
		s = s[:64] + "…"
	}
	return strings.ToValidUTF8(s, "?")
}
