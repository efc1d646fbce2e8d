package s3

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/iamtest"
	"objstore/internal/ident"
	"objstore/internal/test/ssetest"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
	"objstore/shard/shardtest"
)

// teamServer serves the real engine and Authority. It starts with root's bucket "bucket", which holds "key".
type teamServer struct {
	*testServer
	t       testing.TB
	cluster *iamtest.Cluster
	router  *objecttest.Router
	store   teamEngine
	nic     *recordingRDMA
	root    *iam.Identity
	kms     ssetest.KMS
	users   int

	mu     sync.Mutex
	events []audit.Event
}

// teamEngine creates and deletes buckets in the Authority's group 0, and copies the result to the engine's map.
type teamEngine struct {
	*object.Engine
	source *objecttest.Source
	deps   cluster.BucketDeps
}

func (e teamEngine) publish(_ *cluster.Bucket, err error) error {
	current := e.deps.Source.View()
	e.source.Edit(func(v *cluster.View) {
		v.Buckets = current.Buckets
		v.ByID = current.ByID
	})
	return err
}

func (e teamEngine) CreateBucket(ctx context.Context, name, owner string) error {
	return e.publish(cluster.CreateBucket(ctx, e.deps, name, owner))
}

func (e teamEngine) CreateLockedBucket(ctx context.Context, name, owner string) error {
	return e.publish(cluster.CreateLockedBucket(ctx, e.deps, name, owner))
}

func (e teamEngine) DeleteBucket(ctx context.Context, name string) error {
	return e.publish(nil, cluster.DeleteBucket(ctx, e.deps, name))
}

type teamSpans struct{ *objecttest.Router }

func (s teamSpans) SpanCommand(ctx context.Context, g ident.Group, cmd *metadata.Command) (metadata.Result, error) {
	return s.GroupCommand(ctx, g, cmd)
}

// recordingRDMA declines every transfer and connection, and keeps the caller's networks of each.
type recordingRDMA struct {
	noDevice
	mu    sync.Mutex
	asked []*rdma.Networks
}

func (r *recordingRDMA) record(networks *rdma.Networks) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked = append(r.asked, networks)
	return &rdma.Refusal{Reason: "unreachable"}
}

func (r *recordingRDMA) Accept(_ context.Context, t *rdma.Transfer) (rdma.Mover, error) {
	return nil, r.record(t.Networks)
}

func (r *recordingRDMA) Connect(_ context.Context, c *rdma.ConnectRequest) (rdma.Answer, error) {
	return rdma.Answer{}, r.record(c.Networks)
}

func (r *recordingRDMA) take() []*rdma.Networks {
	r.mu.Lock()
	defer r.mu.Unlock()
	asked := r.asked
	r.asked = nil
	return asked
}

func startTeam(t testing.TB) *teamServer {
	return startTeamWith(t, Config{SigV2: true}, iamtest.Options{})
}

func startTeamWith(t testing.TB, cfg Config, options iamtest.Options) *teamServer {
	t.Helper()
	profile := erasure.Profile{K: 2, M: 1}
	source := objecttest.NewSource(profile, profile.N())
	s := &teamServer{t: t, cluster: iamtest.New(t, options), router: objecttest.NewRouter(source), nic: &recordingRDMA{}}
	s.root = s.cluster.Root()
	s.store = teamEngine{newEngineWithKMS(t, source, s.router, shardtest.NewCluster(profile.N()), &s.kms), source, cluster.BucketDeps{Source: s.cluster.Source, Spans: teamSpans{s.router}}}
	s.serve(cfg, func(*Deps) {})
	s.expect(s.root, "(200)", "PUT /bucket", "")
	s.expect(s.root, "(200)", "PUT /bucket/key", "data")
	s.takeEvents()
	return s
}

// serve sends later requests to a new handler for the same cluster.
func (s *teamServer) serve(cfg Config, edit func(*Deps)) {
	deps := s.deps()
	edit(&deps)
	handler, err := New(cfg, deps)
	s.check(handler, err)
	s.testServer = &testServer{Server: httptest.NewServer(handler)}
	s.t.Cleanup(s.Close)
}

func (s *teamServer) deps() Deps {
	deps := requiredDeps(s.store, s.cluster.Authority)
	deps.RDMA = s.nic
	deps.Audit = func(e audit.Event) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.events = append(s.events, e)
	}
	return deps
}

// takeEvents returns the audit events since its last call. A short response is sent only after its event is recorded.
func (s *teamServer) takeEvents() []audit.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := s.events
	s.events = nil
	return events
}

func (s *teamServer) check(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// allowing returns a statement. actions are separated by spaces, resource is "*" or follows "arn:aws:s3:::", and extra
// holds further elements.
func allowing(actions, resource string, extra ...string) string {
	if resource != "*" {
		resource = "arn:aws:s3:::" + resource
	}
	list, _ := json.Marshal(strings.Fields(actions))
	return fmt.Sprintf(`{"Effect":"Allow","Action":%s,"Resource":%q%s}`, list, resource, strings.Join(append([]string{""}, extra...), ","))
}

func denying(actions, resource string, extra ...string) string {
	return strings.Replace(allowing(actions, resource, extra...), "Allow", "Deny", 1)
}

const toEveryone = `"Principal":"*"`

func onCondition(operator, key, value string) string {
	return fmt.Sprintf(`"Condition":{%q:{%q:%q}}`, operator, key, value)
}

func policyWith(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}

// user creates a user whose only policy has these statements.
func (s *teamServer) user(statements ...string) *iam.Identity {
	s.t.Helper()
	s.users++
	name := fmt.Sprint("user", s.users)
	var change iam.Change
	if len(statements) > 0 {
		s.check(nil, s.cluster.Authority.PutPolicy(s.t.Context(), name, policyWith(statements...)))
		change.Attach = []string{name}
	}
	return s.cluster.AddUser(name, change)
}

func (s *teamServer) setBucketPolicy(statements ...string) {
	s.t.Helper()
	s.expect(s.root, "(204)", "PUT /bucket?policy", policyWith(statements...))
}

func signerOf(who *iam.Identity) *authtest.Signer {
	return &authtest.Signer{AccessKey: who.AccessKey, Secret: string(who.Secret), Region: DefaultRegion, Now: time.Now()}
}

// build makes a request from "METHOD target". It is anonymous if who is nil.
func (s *teamServer) build(who *iam.Identity, line, body string, headers ...string) *http.Request {
	s.t.Helper()
	method, target, _ := strings.Cut(line, " ")
	r := s.request(s.t, method, target, []byte(body), headers...)
	if body != "" || method == http.MethodPut {
		r.Header.Set("Content-MD5", md5B64([]byte(body)))
	}
	if who != nil {
		signerOf(who).Sign(r, authtest.Hash([]byte(body)))
	}
	return r
}

// expect sends a request and requires an S3 error code, or a status in parentheses.
func (s *teamServer) expect(who *iam.Identity, code, line, body string, headers ...string) answer {
	s.t.Helper()
	return s.expectOf(code, s.build(who, line, body, headers...))
}

func (s *teamServer) expectOf(code string, r *http.Request) answer {
	s.t.Helper()
	a := s.send(s.t, r)
	if a.code() != code {
		s.t.Errorf("%s %s: %d %s, expected %s", r.Method, r.URL.RequestURI(), a.StatusCode, a.body, code)
	}
	return a
}

func (s *teamServer) sdk(who *iam.Identity) *awss3.Client {
	options := awss3.Options{Region: DefaultRegion, BaseEndpoint: &s.URL, UsePathStyle: true, HTTPClient: s.Client(), RetryMaxAttempts: 1,
		Credentials: aws.AnonymousCredentials{}}
	if who != nil {
		options.Credentials = credentials.NewStaticCredentialsProvider(who.AccessKey, string(who.Secret), "")
	}
	return awss3.New(options)
}

// fails returns a function that takes the results of an SDK call and requires an S3 error code.
func (s *teamServer) fails(code string) func(any, error) {
	return func(_ any, err error) {
		s.t.Helper()
		if apiCode(err) != code {
			s.t.Errorf("got %v, expected %s", err, code)
		}
	}
}

// engineCalls counts the commands and queries that reached the metadata, and the changes of group 0.
func (s *teamServer) engineCalls() string {
	return fmt.Sprintf("%d commands, %d queries, view %p", s.router.Commands.Load(), s.router.Queries.Load(), s.cluster.Source.View())
}
