package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/erasure"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/object/objecttest"
	"objstore/s3/auth/authtest"
	"objstore/shard/shardtest"
)

// browserServer serves the real engine and Authority. It has one bucket, "bucket".
type browserServer struct {
	*testServer
	iam     *iamtest.Cluster
	handler http.Handler
}

func startBrowserServer(t *testing.T, cfg Config) *browserServer {
	t.Helper()
	s := newBrowserServer(t, cfg)
	s.Server = httptest.NewServer(s.handler)
	s.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	t.Cleanup(s.Close)
	return s
}

// newBrowserServer builds the handler, but does not listen.
func newBrowserServer(t *testing.T, cfg Config, edits ...func(*Deps)) *browserServer {
	t.Helper()
	profile := erasure.Profile{K: 2, M: 1}
	source := objecttest.NewSource(profile, profile.N())
	engine := newEngine(t, source, objecttest.NewRouter(source), shardtest.NewCluster(profile.N()))
	s := &browserServer{testServer: &testServer{metrics: &fakeMetrics{}},
		iam: iamtest.New(t, iamtest.Options{})}
	s.iam.AddBucketWithID("bucket", iam.RootID, source.View().Buckets["bucket"].ID)
	deps := requiredDeps(engine, s.iam.Authority)
	deps.Metrics = s.metrics
	for _, edit := range edits {
		edit(&deps)
	}
	var err error
	s.handler, err = New(cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func rootSigner() *authtest.Signer {
	return &authtest.Signer{AccessKey: iamtest.RootAccessKey, Secret: iamtest.RootSecret, Region: "us-east-1", Now: time.Now()}
}

// do, expectCode and expectOK are those of testServer, but sign as root.
func (s *browserServer) do(t *testing.T, method, target string, body []byte, headers ...string) answer {
	t.Helper()
	r := s.request(t, method, target, body, headers...)
	rootSigner().Sign(r, authtest.Hash(body))
	return s.send(t, r)
}

func (s *browserServer) expectCode(t *testing.T, code, method, target, body string, headers ...string) answer {
	t.Helper()
	a := s.do(t, method, target, []byte(body), headers...)
	if a.code() != code {
		t.Fatalf("%s %s with %.200q: %d %.400s, expected %s", method, target, body, a.StatusCode, a.body, code)
	}
	return a
}

func (s *browserServer) expectOK(t *testing.T, method, target, body string, headers ...string) answer {
	t.Helper()
	return s.expectCode(t, "(200)", method, target, body, headers...)
}

func (s *browserServer) rootKey() aws.Credentials {
	return aws.Credentials{AccessKeyID: iamtest.RootAccessKey, SecretAccessKey: iamtest.RootSecret}
}

func (s *browserServer) userKey(name string, change iam.Change) aws.Credentials {
	user := s.iam.AddUser(name, change)
	return aws.Credentials{AccessKeyID: user.AccessKey, SecretAccessKey: string(user.Secret)}
}

func (s *browserServer) sdk(key aws.Credentials) *awss3.Client {
	return awss3.New(awss3.Options{Region: "us-east-1", BaseEndpoint: &s.URL, UsePathStyle: true, HTTPClient: s.Client(),
		Credentials: credentials.StaticCredentialsProvider{Value: key}, RetryMaxAttempts: 1})
}

func corsXML(rules ...string) string {
	return "<CORSConfiguration><CORSRule>" + strings.Join(rules, "</CORSRule><CORSRule>") + "</CORSRule></CORSConfiguration>"
}

func corsAllow(origin string, methods ...string) string {
	return "<AllowedOrigin>" + origin + "</AllowedOrigin><AllowedMethod>" + strings.Join(methods, "</AllowedMethod><AllowedMethod>") + "</AllowedMethod>"
}

// corsHeaders returns a response's Access-Control-* headers without that prefix.
func corsHeaders(a answer) map[string]string {
	headers := map[string]string{}
	for name := range a.Header {
		if short, ok := strings.CutPrefix(name, "Access-Control-"); ok {
			headers[short] = a.Header.Get(name)
		}
	}
	return headers
}

func (s *browserServer) preflight(t *testing.T, target, origin, method, headers string) answer {
	t.Helper()
	return s.send(t, s.request(t, "OPTIONS", target, nil, "Origin", origin, "Access-Control-Request-Method", method, "Access-Control-Request-Headers", headers))
}

func TestSDKStoresReadsAndDeletesCORSRules(t *testing.T) {
	s := startBrowserServer(t, Config{})
	client, bucket := s.sdk(s.rootKey()), aws.String("bucket")
	s.expectCode(t, "NoSuchCORSConfiguration", "GET", "/bucket?cors", "")
	rules := []types.CORSRule{
		{ID: aws.String("<a> & ü"), AllowedOrigins: []string{"https://*.b.example", "https://a.example"}, AllowedMethods: []string{"PUT", "GET"},
			AllowedHeaders: []string{"X-Amz-*"}, ExposeHeaders: []string{"ETag"}, MaxAgeSeconds: aws.Int32(0)},
		{AllowedOrigins: []string{"*"}, AllowedMethods: []string{"HEAD"}},
	}
	if _, err := client.PutBucketCors(t.Context(), &awss3.PutBucketCorsInput{Bucket: bucket, CORSConfiguration: &types.CORSConfiguration{CORSRules: rules}}); err != nil {
		t.Fatal(err)
	}
	got, err := client.GetBucketCors(t.Context(), &awss3.GetBucketCorsInput{Bucket: bucket})
	if err != nil || !reflect.DeepEqual(got.CORSRules, rules) {
		t.Fatalf("GetBucketCors: %+v, %v", got, err)
	}
	for range 2 {
		if _, err := client.DeleteBucketCors(t.Context(), &awss3.DeleteBucketCorsInput{Bucket: bucket}); err != nil {
			t.Fatal(err)
		}
	}
	s.expectCode(t, "NoSuchCORSConfiguration", "GET", "/bucket?cors", "")
	s.expectCode(t, "NoSuchBucket", "GET", "/missing?cors", "")
	s.expectCode(t, "NoSuchBucket", "PUT", "/missing?cors", corsXML(corsAllow("*", "GET")))
	s.expectCode(t, "NoSuchBucket", "DELETE", "/missing?cors", "")
}

func TestInvalidCORSRulesAreRefused(t *testing.T) {
	s := startBrowserServer(t, Config{})
	valid := corsAllow("*", "GET")
	many := func(n int) string { return corsXML(strings.Split(strings.Repeat(valid+"|", n-1)+valid, "|")...) }
	for _, c := range [][2]string{
		{"MalformedXML", ""},
		{"MalformedXML", "<CORSConfiguration/>"},
		{"MalformedXML", "<Other><CORSRule>" + valid + "</CORSRule></Other>"},
		{"MalformedXML", "<CORSConfiguration><Rule/><CORSRule>" + valid + "</CORSRule></CORSConfiguration>"},
		{"MalformedXML", many(maxCORSRules + 1)},
		{"MalformedXML", corsXML("<AllowedOrigin>*</AllowedOrigin>")},
		{"MalformedXML", corsXML("<AllowedMethod>GET</AllowedMethod>")},
		{"MalformedXML", corsXML(valid + "<AllowedHeaders>*</AllowedHeaders>")},
		{"MalformedXML", corsXML(valid + "<MaxAgeSeconds>long</MaxAgeSeconds>")},
		{"InvalidArgument", corsXML(valid + "<MaxAgeSeconds>-1</MaxAgeSeconds>")},
		{"InvalidArgument", corsXML(valid + "<ID>" + strings.Repeat("i", 256) + "</ID>")},
		{"InvalidRequest", corsXML(corsAllow("*", "OPTIONS"))},
		{"InvalidRequest", corsXML(corsAllow("", "GET"))},
		{"InvalidRequest", corsXML(corsAllow("https://*.*.example", "GET"))},
		{"InvalidRequest", corsXML(corsAllow("https://a.example, https://b.example", "GET"))},
		{"InvalidRequest", corsXML(valid + "<AllowedHeader>*-*</AllowedHeader>")},
		{"InvalidRequest", corsXML(valid + "<ExposeHeader>*</ExposeHeader>")},
		{"InvalidRequest", corsXML(valid + "<ExposeHeader>a&#10;b</ExposeHeader>")},
		{"MaxMessageLengthExceeded", corsXML(corsAllow(strings.Repeat("a", MaxConfigXML), "GET"))},
		{"MaxMessageLengthExceeded", corsXML(corsAllow(strings.Repeat(`"`, MaxConfigXML/2), "GET"))}, // grows when it is escaped
	} {
		s.expectCode(t, c[0], "PUT", "/bucket?cors", c[1])
	}
	s.expectCode(t, "NoSuchCORSConfiguration", "GET", "/bucket?cors", "")
	s.expectOK(t, "PUT", "/bucket?cors", many(maxCORSRules))
}

func TestPreflightUsesTheFirstRuleThatAllowsEverything(t *testing.T) {
	s := startBrowserServer(t, Config{})
	s.expectOK(t, "PUT", "/bucket?cors", corsXML(
		corsAllow(" https://app.example ", "PUT", "post")+"<AllowedHeader>Content-Type</AllowedHeader><AllowedHeader>x-amz-*</AllowedHeader>"+
			"<ExposeHeader>ETag</ExposeHeader><ExposeHeader>x-amz-version-id</ExposeHeader><MaxAgeSeconds>600</MaxAgeSeconds>",
		corsAllow("https://*.example", "DELETE", "PUT"), corsAllow("ab*ba", "DELETE"), corsAllow("*", "GET")))
	for _, c := range []struct {
		origin, method, headers string
		want                    map[string]string // nil is a refusal
	}{
		{"https://app.example", "PUT", "Content-Type,X-Amz-Date", map[string]string{"Allow-Origin": "https://app.example", "Allow-Credentials": "true",
			"Allow-Methods": "PUT, POST", "Allow-Headers": "content-type, x-amz-date", "Expose-Headers": "ETag, x-amz-version-id", "Max-Age": "600"}},
		{"https://app.example", "DELETE", "", map[string]string{"Allow-Origin": "https://app.example", "Allow-Credentials": "true", "Allow-Methods": "DELETE, PUT"}},
		{"abba", "DELETE", "", map[string]string{"Allow-Origin": "abba", "Allow-Credentials": "true", "Allow-Methods": "DELETE"}},
		{"null", "GET", "", map[string]string{"Allow-Origin": "*", "Allow-Methods": "GET"}},
		{"https://app.example", "PUT", "content-type, range", nil},
		{"https://app.example", "HEAD", "", nil},
		{"https://app.example.test", "PUT", "", nil},
		{"http://app.example", "PUT", "", nil},
		{"aba", "DELETE", "", nil},
		{"null", "GET", "x-amz-date", nil},
	} {
		// The query is that of an expired presigned URL.
		a := s.preflight(t, "/bucket/key?X-Amz-Signature=0&uploadId=1", c.origin, c.method, c.headers)
		if got := corsHeaders(a); fmt.Sprint(got) != fmt.Sprint(c.want) || (c.want == nil) != (a.code() == "AccessForbidden") {
			t.Errorf("%+v: %s with %v", c, a.code(), got)
		}
		if !strings.HasPrefix(a.Header.Get("Vary"), "Origin") {
			t.Errorf("%+v: Vary is %q", c, a.Header.Get("Vary"))
		}
	}
	for _, a := range []answer{s.preflight(t, "/bucket", "", "GET", ""), s.preflight(t, "/bucket", "null", "", ""),
		s.preflight(t, "/bucket", "null", "PATCH", ""), s.preflight(t, "/bucket", "null", "GET", strings.Repeat("a,", maxPreflightHeaders+1))} {
		if a.code() != "BadRequest" {
			t.Errorf("preflight with %v: %s", a.Request.Header, a.body)
		}
	}
}

func TestPreflightDoesNotRevealWhetherABucketExists(t *testing.T) {
	s := startBrowserServer(t, Config{})
	exists, missing := s.preflight(t, "/bucket", "null", "GET", ""), s.preflight(t, "/missing", "null", "GET", "")
	if exists.code() != "AccessForbidden" || missing.code() != exists.code() || missing.element("Message") != exists.element("Message") {
		t.Fatalf("%s\n%s", exists.body, missing.body)
	}
}

func TestResponsesAndErrorsHaveCORSHeaders(t *testing.T) {
	s := startBrowserServer(t, Config{Domain: "s3.test"})
	const origin = "https://app.example"
	s.expectOK(t, "PUT", "/bucket?cors", corsXML(corsAllow(origin, "GET")))
	etag := s.expectOK(t, "PUT", "/bucket/key", "data").Header.Get("ETag")
	presigned, virtual := s.request(t, "GET", "/bucket/key", nil, "Origin", origin), s.request(t, "GET", "/key", nil, "Origin", origin)
	rootSigner().Presign(presigned, time.Minute)
	virtual.Host = "bucket.s3.test"
	for code, a := range map[string]answer{
		"(200)":          s.send(t, presigned),
		"(304)":          s.do(t, "GET", "/bucket/key", nil, "Origin", origin, "If-None-Match", etag),
		"NoSuchKey":      s.do(t, "GET", "/bucket/missing", nil, "Origin", origin),
		"AccessDenied":   s.send(t, virtual), // a rule grants no access
		"NotImplemented": s.do(t, "PUT", "/bucket?website", nil, "Origin", origin, "Access-Control-Request-Method", "GET"),
	} {
		if a.code() != code || a.Header.Get("Access-Control-Allow-Origin") != origin || a.Header.Get("Vary") == "" {
			t.Errorf("expected %s with CORS headers, got %s with %v", code, a.code(), a.Header)
		}
	}
	plain := s.expectOK(t, "GET", "/bucket/key", "")
	if plain.Header.Get("Vary") != corsVary {
		t.Error("a request without Origin has no Vary")
	}
	unmatched := []answer{plain, s.expectOK(t, "GET", "/bucket/key", "", "Origin", "https://other.example"), s.expectOK(t, "PUT", "/bucket/key", "", "Origin", origin)}
	s.expectOK(t, "PUT", "/bucket?cors", corsXML(corsAllow("https://new.example", "GET")))
	unmatched = append(unmatched, s.expectOK(t, "GET", "/bucket/key", "", "Origin", origin))
	s.expectCode(t, "(204)", "DELETE", "/bucket?cors", "")
	for i, a := range append(unmatched, s.expectOK(t, "GET", "/bucket/key", "", "Origin", "https://new.example")) {
		if headers := corsHeaders(a); len(headers) > 0 {
			t.Errorf("response %d has %v", i, headers)
		}
	}
}

//test:race-soak
func TestCORSCacheParsesOnceAndIsBounded(t *testing.T) {
	var cache corsCache
	document := corsXML(corsAllow(strings.Repeat("a", 60<<10), "GET"))
	for i := range 2 * maxCORSCache / len(document) {
		bucket := fmt.Sprint("bucket", i)
		cache.rules(bucket, corsXML(corsAllow("old", "GET")))
		if first, again := cache.rules(bucket, document), cache.rules(bucket, document); &first[0] != &again[0] {
			t.Fatal("the rules were parsed again")
		}
	}
	if size := len(cache.mu.buckets) * len(document); size != cache.mu.size || size > maxCORSCache {
		t.Fatalf("the cache holds %d bytes and counts %d", size, cache.mu.size)
	}
}

func TestRequestsWithoutOriginAllocateNothingForCORS(t *testing.T) {
	q := &request{h: &Handler{deps: Deps{Authority: startTeam(t).cluster.Authority}}, target: target{"bucket", "key"},
		r: httptest.NewRequestWithContext(t.Context(), "GET", "/bucket/key", nil)}
	if allocs := testing.AllocsPerRun(10000, func() { _, _ = q.serveCORS() }); allocs != 0 {
		t.Fatalf("%v allocations", allocs)
	}
}

func FuzzCORSRulesSurviveStorage(f *testing.F) {
	f.Add(corsXML(corsAllow("https://*.example", "GET")+"<ID>&lt;&#13;</ID><AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>1</MaxAgeSeconds>"), "https://a.example")
	f.Fuzz(func(t *testing.T, document, origin string) {
		rules, err := parseCORS(document)
		if err != nil {
			return
		}
		rules[0].allows(origin, "GET", []string{origin})
		stored := (&corsConfig{Rules: rules}).document()
		if again, err := parseCORS(stored); err != nil || !reflect.DeepEqual(again, rules) {
			t.Fatalf("%s is read as %+v, %v", stored, again, err)
		}
	})
}
