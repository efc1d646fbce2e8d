package limits

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
)

// consoleSession is a user's sign-in.
type consoleSession struct{ cookie, token string }

// consoleRequest returns a request whose body is the given parts, which it does not copy.
func (n *node) consoleRequest(s consoleSession, method, target string, parts ...string) *http.Request {
	req, err := http.NewRequest(method, n.Nodes[0].Admin+target, http.NoBody)
	if err != nil {
		panic(err)
	}
	var readers []io.Reader
	for _, part := range parts {
		readers = append(readers, strings.NewReader(part))
		req.ContentLength += int64(len(part))
	}
	if req.ContentLength > 0 {
		req.Body = io.NopCloser(io.MultiReader(readers...))
	}
	req.Header = http.Header{"Cookie": {s.cookie}, "X-Csrf-Token": {s.token}, "Content-Type": {"application/x-www-form-urlencoded"}}
	return req
}

func signInForm(u user) string {
	return url.Values{"access-key": {u.accessKey}, "secret-key": {u.secretKey}}.Encode()
}

// signIn signs in on a new connection, and opens a page.
func (n *node) signIn(t *testing.T, u user) (s consoleSession) {
	t.Helper()
	n.client.CloseIdleConnections()
	res, err := n.client.Transport.RoundTrip(n.consoleRequest(s, http.MethodPost, "/console/sign-in", signInForm(u)))
	must.Succeed(t, err)
	res.Body.Close()
	s.cookie, _, _ = strings.Cut(res.Header.Get("Set-Cookie"), ";")
	status, page, err := n.do(n.consoleRequest(s, http.MethodGet, "/console/objects?bucket="+n.emptyBucket(t, "lobby")[1:]))
	token := regexp.MustCompile(`name="csrf" value="(\w+)"`).FindSubmatch(page)
	must.Succeed(t, err)
	if status != http.StatusOK || token == nil {
		t.Fatalf("%s signed in with status %d, and got a page with status %d: %.2000s", u.name, res.StatusCode, status, page)
	}
	s.token = string(token[1])
	return s
}

// consoleTable reads the routes, such as "GET buckets", from the source of the console, whose
// packages are internal to the console.
func consoleTable(t *testing.T) (names []string) {
	pattern := regexp.MustCompile(`(?:Pattern: |mux\.Handle(?:Func)?\()"(\w+) /console/(\S+)"`)
	files, err := filepath.Glob("../../console/internal/*/*.go")
	must.Succeed(t, err)
	for _, file := range append(files, "../../console/console.go") {
		code := must.ReadFile(t, file)
		for _, match := range pattern.FindAllStringSubmatch(string(code), -1) {
			names = append(names, match[1]+" "+match[2])
		}
	}
	return names
}

// consoleRoutes returns a route for each page and action, for these users with the policy admin.
func consoleRoutes(t *testing.T, n *node, users ...user) (routes []route) {
	cases := consoleCases()
	sessions := map[user]consoleSession{}
	spare := map[user]consoleSession{}
	for _, u := range users {
		sessions[u], spare[u] = n.signIn(t, u), n.signIn(t, u)
	}
	visitor := n.addUser(t, "visitor") // many sign-ins end a user's older sessions
	for _, name := range consoleTable(t) {
		c, ok := cases[name]
		if !ok {
			t.Errorf("%s is served, but consoleCases has no case for it", name)
		}
		delete(cases, name)
		method, page, _ := strings.Cut(strings.NewReplacer("{name}", "upload.js", "{$}", "").Replace(name), " ")
		prepare := func(t *testing.T, n *node) sender {
			target, body := "/console/"+page, c.body
			if c.query != nil {
				target += "?" + c.query(t, n)
			}
			isForm := method == http.MethodPost && !strings.HasPrefix(page, "upload/")
			if isForm {
				body += strings.Repeat(`"`, 1<<20-100-len(body))
			}
			return func(u user) *http.Request {
				switch {
				case name == "POST sign-in":
					return n.consoleRequest(consoleSession{}, method, target, signInForm(visitor), "&", body[:3900])
				case name == "POST sign-out":
					return n.consoleRequest(spare[u], method, target, "csrf="+spare[u].token+"&", body)
				case isForm:
					return n.consoleRequest(sessions[u], method, target, "csrf="+sessions[u].token+"&", body)
				}
				return n.consoleRequest(sessions[u], method, target, body)
			}
		}
		routes = append(routes, route{name: strings.ReplaceAll(name, "/", "-"), status: cmp.Or(c.status, http.StatusOK),
			inCI: c.inCI, prepare: prepare, callers: 192}) // the budget admits no more
	}
	for name := range cases {
		t.Errorf("consoleCases has %s, which is not served", name)
	}
	return routes
}

func TestConsoleRoutesStayWithinTheNodesMemory(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	users := n.addUsers(t, "team", 16, "admin")
	checkMemory(t, n, users, consoleRoutes(t, n, users...))
}

func TestStalledConsoleRoutesLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	n := startNode(t, "OBJ_IDLE_TIMEOUT=1h")
	staller := n.addUser(t, "staller", "admin")
	checkStalls(t, n, staller, consoleRoutes(t, n, staller), "POST bucket-policy/early")
}
