package limits

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
)

// consoleCase is the largest request or answer of one of the console's routes.
type consoleCase struct {
	status int // default 200
	inCI   bool
	query  consoleQuery
	// body is the start of a form, whose last field is filled up to the limit with text that grows
	// fivefold in a page. For an upload, it is the whole body.
	body string
}

// consoleQuery stores what a request needs, and returns its query.
type consoleQuery func(*testing.T, *node) string

func inEmptyBucket(t *testing.T, n *node) string {
	return "name=upload&bucket=" + n.emptyBucket(t, "console")[1:]
}

// overTakenName replaces whatever object has the name, so the upload can be repeated.
func overTakenName(t *testing.T, n *node) string {
	n.must(t, n.root, request{method: http.MethodPut, path: n.emptyBucket(t, "taken") + "/upload"})
	return "name=upload&replace=*&bucket=taken"
}

func inConfiguredBucket(t *testing.T, n *node) string {
	return "id=1&key=" + url.QueryEscape(longKey(0)) + "&bucket=" + n.configuredBucket(t, "set")[1:]
}

func inFullFolder(t *testing.T, n *node) string {
	return n.once("full folder", func() string {
		bucket := n.emptyBucket(t, "folder")
		n.fill(t, pageItems, func(i int) request { return request{method: http.MethodPut, path: bucket + "/d/" + longKey(i)[:1022]} })
		return "bucket=folder&prefix=d/&versions=1"
	})
}

func inBucketOfUploads(t *testing.T, n *node) string {
	return n.once("console uploads", func() string {
		bucket := n.emptyBucket(t, "unfinished")
		n.fill(t, 101, func(i int) request {
			return request{method: http.MethodPost, path: bucket + "/" + longKey(i), query: "uploads="}
		})
		return "bucket=unfinished"
	})
}

func inOpenUpload(t *testing.T, n *node) string {
	query := inEmptyBucket(t, n)
	return query + "&part=1&upload=" + n.once("console upload", func() string {
		status, id, err := n.do(n.consoleRequest(n.signIn(t, n.root), http.MethodPost, "/console/upload/begin?multipart=true&"+query))
		if err != nil || status != http.StatusOK {
			t.Fatalf("the upload began with status %d, %v: %s", status, err, id)
		}
		return string(id)
	})
}

// inLargeDirectory names a user, a group or a policy among 2 MB of policies.
func inLargeDirectory(name string) consoleQuery {
	return func(t *testing.T, n *node) string {
		return n.once("console directory", func() string {
			document := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":[` +
				repeat(720, `"arn:aws:s3:::data/p%d/*",`) + `"arn:aws:s3:::data/last"]}]}`
			for i := range 100 {
				must.Succeed(t, n.admin.PutPolicy(t.Context(), fmt.Sprint("large", i), []byte(document)))
			}
			n.addUser(t, "large0", "large0")
			_, err := n.admin.CreateGroup(t.Context(), "large0", admin.AccessChange{})
			must.Succeed(t, err)
			return ""
		}) + "name=" + name
	}
}

// consoleCases prefers refused changes: they can be repeated, and their page repeats the form.
func consoleCases() map[string]consoleCase {
	const moved, invalid, missing, conflict = http.StatusSeeOther, http.StatusBadRequest, http.StatusNotFound, http.StatusConflict
	present := inLargeDirectory("large0")
	absent := inLargeDirectory("absent")
	data := strings.Repeat("d", 2<<20)
	longNext := func(*testing.T, *node) string { return "next=" + strings.Repeat("'", 20_000) }
	noUpload := func(t *testing.T, n *node) string { return inEmptyBucket(t, n) + "&upload=absent" }
	// Deletions of one bucket turn each other away. Their largest page is that of a refused quota.
	noBucket := func(*testing.T, *node) string { return "bucket=absent" }
	return map[string]consoleCase{
		"GET static/{name}":   {},
		"GET {$}":             {status: moved},
		"GET sign-in":         {query: longNext},
		"POST sign-in":        {status: moved},
		"POST sign-out":       {status: moved},
		"GET backlogs":        {},
		"GET backlogs/failed": {status: http.StatusNotFound, query: inEmptyBucket},
		"GET overview":        {},
		"GET traffic":         {},
		"GET rdma":            {},
		"GET rdma/check":      {},
		"POST rdma/check":     {status: moved},

		"GET buckets":                  {},
		"POST buckets":                 {status: invalid, body: "name="},
		"GET buckets/open":             {status: moved},
		"GET bucket":                   {query: inConfiguredBucket},
		"POST bucket/quota":            {status: invalid, query: inConfiguredBucket, body: "quota="},
		"POST bucket/versioning":       {status: moved, query: inConfiguredBucket, body: "status=Enabled&"},
		"POST bucket/delete":           {status: missing, query: noBucket, body: "quota="},
		"GET bucket/uploads":           {query: inBucketOfUploads},
		"POST bucket/uploads/abort":    {status: moved, query: inEmptyBucket, body: repeat(100, "target=key%%3D%01024d%%26id%%3D1%%26active%%3D2001-01-01T00:00:00Z&")},
		"GET bucket/policy":            {query: inConfiguredBucket},
		"POST bucket/policy":           {status: invalid, inCI: true, query: inEmptyBucket, body: "document="},
		"POST bucket/policy/delete":    {status: conflict, query: inConfiguredBucket},
		"GET bucket/lifecycle":         {query: inConfiguredBucket},
		"GET bucket/lifecycle/rule":    {query: inConfiguredBucket},
		"POST bucket/lifecycle/rule":   {status: conflict, query: inConfiguredBucket},
		"POST bucket/lifecycle/delete": {status: conflict, query: inConfiguredBucket},
		"GET folder/size":              {query: inFullFolder},
		"GET folder/delete":            {query: inFullFolder},
		"POST folder/delete":           {query: inFullFolder, body: `confirm=delete&state={"Cutoff":"2001-01-01T00:00:00Z"}&`},
		"GET objects":                  {inCI: true, query: inFullFolder},
		"GET objects/open":             {status: moved, query: inEmptyBucket},
		"POST objects/delete":          {status: missing, query: inConfiguredBucket, body: repeat(99, "target=bad:%01024d&") + "target=:"},
		"GET object":                   {query: inConfiguredBucket},
		"POST object/restore":          {status: invalid, query: inEmptyBucket, body: "target=null:"},

		"GET download":         {query: inConfiguredBucket},
		"GET share":            {query: inConfiguredBucket},
		"POST share":           {status: invalid, query: inConfiguredBucket, body: "lifetime="},
		"POST upload/begin":    {query: inEmptyBucket},
		"POST upload/object":   {query: overTakenName, body: data},
		"POST upload/part":     {query: inOpenUpload, body: data},
		"POST upload/complete": {status: invalid, query: inOpenUpload, body: "[" + repeat(maxParts-1, `"%0100d",`) + `"a"]`},
		"POST upload/abort":    {status: missing, query: noUpload},

		"GET users":          {query: present},
		"GET new-user":       {query: present},
		"POST new-user":      {status: invalid, query: present, body: "name="},
		"GET user":           {query: present},
		"POST user":          {status: invalid, query: present, body: "networks="},
		"POST delete-user":   {status: missing, query: absent},
		"GET groups":         {query: present},
		"GET new-group":      {query: present},
		"POST new-group":     {status: invalid, query: present, body: "name="},
		"GET group":          {query: present},
		"POST group":         {status: invalid, query: present, body: "disabled="},
		"POST group-members": {status: missing, query: present, body: "user=absent&"},
		"POST delete-group":  {status: missing, query: absent},
		"GET keys":           {query: present},
		"GET new-key":        {query: present},
		"POST new-key":       {status: missing, query: absent, body: "user=absent&"},
		"POST switch-key":    {status: missing, query: absent, body: "key=absent&"},
		"POST delete-key":    {status: missing, query: absent, body: "key=absent&"},
		"GET policies":       {query: present},
		"GET policy":         {query: present},
		"GET new-policy":     {query: present},
		"POST new-policy":    {status: conflict, query: present, body: "name=large0&document="},
		"GET edit-policy":    {query: present},
		"POST edit-policy":   {status: conflict, query: present, body: "document="},
		"POST delete-policy": {status: missing, query: absent},
	}
}
