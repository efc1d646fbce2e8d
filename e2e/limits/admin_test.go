package limits

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/backup"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// policyOfSize returns an identity policy of exactly this many bytes.
func policyOfSize(size int) []byte {
	const document = `{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}`
	return []byte(document + strings.Repeat("\n", size-len(document)-1) + "}")
}

// fillPolicies stores 5 MiB of policies, and in soak 14 MiB. Their list is twice as long.
func (n *node) fillPolicies(t *testing.T) {
	n.fill(t, testcluster.SoakSize(250, 700), func(i int) request {
		return request{endpoint: n.Nodes[0].Admin, method: http.MethodPut, path: "/v1/policy",
			query: fmt.Sprint("name=p", i), body: policyOfSize(20 << 10)}
	})
}

// fillDirectory is fillPolicies, but in soak also adds nearly as many users as are allowed.
func (n *node) fillDirectory(t *testing.T) {
	n.once("directory", func() string {
		n.fillPolicies(t)
		n.fill(t, testcluster.SoakSize(0, 9970), func(i int) request {
			return request{endpoint: n.Nodes[0].Admin, method: http.MethodPost, path: "/v1/user",
				query: fmt.Sprintf("name=u%063d", i), body: []byte("{}")}
		})
		return ""
	})
}

func (n *node) fillBuckets(t *testing.T) {
	n.fill(t, 10_000, func(i int) request {
		return request{method: http.MethodPut, path: fmt.Sprintf("/b%062d", i)}
	})
}

// adminRoutes returns a route for each call of the admin port, for users with the policy admin.
// Each request has the largest body, whether or not its route reads one. The expected status is
// what one such request gets, so a route that needs no parameters needs no case.
func adminRoutes(t *testing.T, n *node) (routes []route) {
	key, _, err := backup.GenerateKey()
	must.Succeed(t, err)
	n.must(t, n.root, request{method: http.MethodPut, path: n.emptyBucket(t, "subject") + "/key", body: make([]byte, 1<<20)})
	subject := n.addUser(t, "subject")
	queries := map[string]string{
		"/v1/node":             "node=1",
		"/v1/drive":            "drive=1&op=check",
		"/v1/drive/add":        "node=1&path=" + url.QueryEscape(n.Nodes[0].Data[0]),
		"/v1/profiles/plan":    "retire=9%2B1",
		"/v1/layout":           "op=resume",
		"/v1/pfc-check":        "node=1&session=s&number=1&op=host&body={}",
		"/v1/speedtest/net":    "from=1&to=2&op=write&transport=tcp&size=4194304&duration=1s",
		"/v1/object":           "bucket=subject&key=key",
		"/v1/backup":           "rate=0&key=" + url.QueryEscape(key.Public().String()),
		"/v1/backup/saved":     "time=2001-01-01T00:00:00Z",
		"/v1/key":              "disabled=false&name=" + subject.accessKey,
		"/v1/bucket/quota":     "bytes=0&name=subject",
		"/debug/pprof/":        "debug=2",
		"/debug/pprof/profile": "seconds=1",
		"/debug/pprof/trace":   "seconds=1",
	}
	var change admin.AccessChange
	for i := range 100 {
		change.Grant = append(change.Grant, admin.Grant{Bucket: fmt.Sprintf("b%062d", i)})
	}
	grants, err := json.Marshal(change)
	must.Succeed(t, err)
	_, err = n.admin.CreateGroup(t.Context(), "subject", change)
	must.Succeed(t, err)
	for _, row := range append(server.Routes(), server.Route{Pattern: "GET /metrics"}, server.Route{Pattern: "GET /-/live"}) {
		r := request{endpoint: n.Nodes[0].Admin, query: "name=subject", anonymous: row.Action == "",
			header: map[string]string{"User-Agent": strings.Repeat("u", 8<<10)},
			body:   fmt.Appendf(nil, "%-65536s", grants)}
		r.method, r.path, _ = strings.Cut(row.Pattern, " ")
		if query, ok := queries[r.path]; ok {
			r.query = query
		}
		switch {
		case r.anonymous:
			r.body = nil
		case r.method == http.MethodDelete:
			r.query = "name=absent"
		case r.path == "/v1/speedtest/net" && len(n.Nodes) == 1:
			continue
		case row.Pattern == "POST /v1/key": // new keys would soon reach the user's limit
			imported := fmt.Sprintf(`{"access_key":%q,"secret_key":%q}`, subject.accessKey, subject.secretKey)
			r.query, r.body = "name=subject", fmt.Appendf(nil, "%-65536s", imported)
		case r.path == "/v1/provider":
			r.body = largestAdminBody(t, largestProvider(oidctest.New(t)))
		case r.path == "/v1/target":
			hook := admin.TargetRequest{Kind: "webhook", URL: n.Nodes[0].S3, NoCheck: true}
			if r.method == http.MethodPost { // every later request then finds that the name is taken
				_, err := n.admin.AddTarget(t.Context(), "subject", hook)
				must.Succeed(t, err)
			}
			r.body = largestAdminBody(t, hook)
		case row.Pattern == "POST /v1/kms/key": // likewise
			must.Succeed(t, n.admin.AddMasterKey(t.Context(), "subject"))
		case row.Pattern == "POST /v1/bucket": // it exists, which is a conflict unless the owner is the same
			r.body = largestAdminBody(t, admin.BucketRequest{Owner: "root"})
		case r.path == "/v1/backup/report":
			r.body = largestAdminBody(t, admin.BackupReport{Failure: strings.Repeat("f", 60<<10)})
		case r.path == "/v1/role":
			r.body = largestAdminBody(t, largestRole("subject"))
		case strings.HasPrefix(r.path, "/v1/replication"), strings.HasPrefix(r.path, "/v1/notification"):
			r.query = "bucket=subject&op=resume"
		case r.path == "/v1/policy":
			r.body = policyOfSize(20 << 10)
		case r.path == "/debug/pprof/":
			r.path += "goroutine"
		}
		status, body, err := n.do(n.signed(r)(n.root))
		// The node refuses its own folder as a new drive. With a second one, it may use more memory.
		invalid := status == http.StatusBadRequest && !strings.Contains(string(body), "is the folder of drive 1")
		if err != nil || invalid || status == http.StatusForbidden || status >= http.StatusInternalServerError {
			t.Errorf("%s needs a case: status %d, %v: %s", row.Pattern, status, err, body)
		}
		routes = append(routes, route{name: strings.NewReplacer(" ", "", "/", "_").Replace(row.Pattern), status: status,
			inCI:      r.path == "/v1/identities" || row.Pattern == "PATCH /v1/user",
			conflicts: row.Pattern == "PATCH /v1/target",
			callers:   96, // twice the users' slots
			prepare:   func(*testing.T, *node) sender { return n.signed(r) }})
	}
	return routes
}

func routesNamed(t *testing.T, routes []route, names ...string) []route {
	routes = slices.DeleteFunc(slices.Clone(routes), func(r route) bool { return !slices.Contains(names, r.name) })
	if len(routes) != len(names) {
		t.Fatalf("only %d of the routes %q exist", len(routes), names)
	}
	return routes
}

func TestAdminRoutesStayWithinTheNodesMemory(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	routes, users := adminRoutes(t, n), append(n.addUsers(t, "operator", 15, "admin"), n.root)
	n.fillDirectory(t)
	t.Run("full directory", func(t *testing.T) { checkMemory(t, n, users, routes) })
	t.Run("and many buckets", func(t *testing.T) {
		testcluster.Soak(t)
		n.fillBuckets(t)
		t.Logf("peak of %d MiB while the buckets were created", n.peakMiB(t))
		checkMemory(t, n, users, routesNamed(t, routes,
			"GET_v1_info", "GET_v1_buckets", "GET_v1_identities", "GET_v1_backup", "GET_v1_lost", "GET_metrics"))
	})
}

func TestSpeedTestsStayWithinTheNodesMemory(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	n := startFirstOf(t, 2)
	routes, users := routesNamed(t, adminRoutes(t, n), "POST_v1_speedtest_net"), n.addUsers(t, "operator", 16, "admin")
	checkMemory(t, n, users, routes)
	checkStalls(t, n, users[0], routes)
}

func TestStalledAdminRoutesLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	routes := adminRoutes(t, n)
	staller := n.addUser(t, "staller", "admin")
	other := n.addUser(t, "operator", "admin")
	for _, r := range routes {
		t.Run(r.name, func(t *testing.T) {
			if r.name != "PATCH_v1_user" {
				testcluster.Soak(t)
			}
			paths := []string{"/v1/info", "/metrics"}
			if r.name == "GET_v1_identities" {
				n.fillPolicies(t)
				paths = append(paths, "/v1/identities")
			}
			checkEveryStall(t, n, r, staller, func() {
				for _, path := range paths {
					n.must(t, other, request{endpoint: n.Nodes[0].Admin, method: http.MethodGet, path: path})
				}
			})
		})
	}
}

func TestRootDisablesAUserThatFloodsAFullGroup0(t *testing.T) {
	testcluster.Soak(t)
	n := startNode(t)
	flooder := n.addUser(t, "flooder", "own-buckets")
	n.must(t, flooder, request{method: http.MethodPut, path: "/flooded"})
	n.fillPolicies(t)
	for i, size := 0, 20<<10; size >= 80; i++ {
		err := n.admin.PutPolicy(t.Context(), fmt.Sprint("rest", i), policyOfSize(size))
		if err != nil && strings.Contains(oerr.Message(err), "would exceed") {
			size, err = size/2, nil
		}
		must.Succeed(t, err)
	}

	send := n.signed(request{method: http.MethodPut, path: "/flooded", query: "cors", body: []byte(corsXML())})
	var flooding, senders sync.WaitGroup
	t.Cleanup(senders.Wait)
	for range 600 {
		flooding.Add(1)
		senders.Go(func() {
			began := sync.OnceFunc(flooding.Done)
			for status := 0; status != http.StatusForbidden && t.Context().Err() == nil; began() {
				status, _, _ = n.do(send(flooder))
			}
		})
	}
	flooding.Wait()
	asked := time.Now()
	if out, err := n.Run(t.Context(), "admin", "user", "disable", "flooder", "--dir", n.Dir); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Logf("disabled after %s", time.Since(asked))
	senders.Wait() // each ends with its first refusal
	n.must(t, n.root, request{method: http.MethodGet, path: "/flooded", query: "cors"})
}
