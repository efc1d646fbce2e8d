package s3

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/s3/auth"
)

// These tests take the S3 API from the AWS SDK, which is generated from AWS's model. After an SDK upgrade they fail for
// each new operation, header or query parameter until it is classified.

// requestRecorder is an HTTP client that sends nothing.
type requestRecorder struct{ last *http.Request }

func (r *requestRecorder) Do(req *http.Request) (*http.Response, error) {
	r.last = req
	return nil, errors.New("recorded")
}

// fillInput sets every field of an SDK input, so that every header and query parameter is serialized.
func fillInput(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillInput(v.Elem(), field)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillInput(v.Index(0), field)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				fillInput(v.Field(i), f.Name)
			}
		}
	case reflect.String:
		v.SetString(strings.ToLower(field))
		if field == "ChecksumAlgorithm" {
			v.SetString("CRC32")
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int32, reflect.Int64:
		v.SetInt(1)
	}
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = time.Unix(1, 0)
	case *io.Reader:
		*p = strings.NewReader("x")
	case *map[string]string:
		*p = map[string]string{"name": "value"}
	}
}

// modelRequests returns a request for each operation of the SDK's client, about "bucket" and "key".
func modelRequests(t *testing.T) map[string]*http.Request {
	t.Helper()
	recorder := &requestRecorder{}
	client := reflect.ValueOf(awss3.New(awss3.Options{Region: "us-east-1", BaseEndpoint: aws.String("https://s3.invalid"), UsePathStyle: true,
		HTTPClient: recorder, Credentials: credentials.NewStaticCredentialsProvider(testKey, testSecret, ""), Retryer: aws.NopRetryer{}, DisableS3ExpressSessionAuth: new(true)}))
	requests := map[string]*http.Request{}
	for i := range client.NumMethod() {
		name, method := client.Type().Method(i).Name, client.Method(i)
		if !method.Type().IsVariadic() {
			continue // Options
		}
		input := reflect.New(method.Type().In(1)).Elem()
		fillInput(input, "")
		if in, ok := input.Interface().(*awss3.UpdateObjectEncryptionInput); ok { // reflection cannot choose a union's member
			in.ObjectEncryption = &types.ObjectEncryptionMemberSSEKMS{Value: types.SSEKMSEncryption{KMSKeyArn: aws.String("arn")}}
		}
		recorder.last = nil
		out := method.Call([]reflect.Value{reflect.ValueOf(t.Context()), input})
		requests[name] = recorder.last
		if recorder.last == nil {
			t.Fatalf("%s made no request: %v", name, out[1])
		}
	}
	if len(requests) < 100 {
		t.Fatalf("found only %d operations in the SDK", len(requests))
	}
	return requests
}

func routeOf(t *testing.T, routes *router, r *http.Request) *route {
	t.Helper()
	resource, pathErr := parseTarget(r.URL.EscapedPath(), "", "")
	query, queryErr := auth.ParseQuery(r.URL.RawQuery)
	row := routes.match(resource.level(), r.Method, query, r.Header)
	if pathErr != nil || queryErr != nil || row == nil {
		t.Fatalf("%s %s has no route (%v, %v)", r.Method, r.URL, pathErr, queryErr)
	}
	return row
}

func TestEveryModelOperationHasItsRouteAndAHandlerOr501(t *testing.T) {
	ts, routes := start(t, Config{}), newRouter(operations())
	for name, r := range modelRequests(t) {
		row := routeOf(t, routes, r)
		if row.name != name {
			t.Errorf("%s (%s %s) is routed to %s", name, r.Method, r.URL, row.name)
			continue
		}
		if row.handle != nil {
			continue // the next test sends it
		}
		var headers []string
		if row.header != "" {
			headers = []string{row.header, r.Header.Get(row.header)}
		}
		a := ts.do(t, r.Method, r.URL.RequestURI(), nil, headers...)
		if a.StatusCode != http.StatusNotImplemented || !strings.Contains(a.element("Message"), name) {
			t.Errorf("%s: %d %s", name, a.StatusCode, a.body)
		}
	}
}

func TestEveryModelOperationWithAHandlerIsServedByAFullNode(t *testing.T) {
	s, routes := startReplicating(t), newRouter(operations())
	for name, r := range modelRequests(t) {
		row := routeOf(t, routes, r)
		if row.handle == nil {
			continue
		}
		s.expect(s.root, "(200)", "PUT /bucket/key", "data") // which also keeps DeleteBucket from succeeding
		var headers []string
		if row.header != "" {
			headers = []string{row.header, r.Header.Get(row.header)}
		}
		if a := s.send(t, s.build(s.root, r.Method+" "+r.URL.RequestURI(), "", headers...)); a.StatusCode >= 500 {
			t.Errorf("%s: %d %s", name, a.StatusCode, a.body)
		}
	}
}

func TestEveryModelHeaderAndParameterIsClassified(t *testing.T) {
	standard := append(patterns{"accept-encoding", "amz-sdk-*", "authorization", "x-amz-date", "content-md5", "range", "user-agent", "x-amz-content-sha256"}, systemHeaders[:]...)
	// There is no billing, MFA delete or transition, and no object has annotations or a restore status. Object lock needs
	// no token, and no bucket policy can lock root out.
	irrelevant := patterns{"x-amz-request-payer", "x-amz-mfa", "x-amz-transition-default-minimum-object-size", "x-amz-object-annotation-directive",
		"x-amz-optional-object-attributes", "x-amz-bucket-object-lock-token", "x-amz-confirm-remove-self-bucket-access",
		"x-amz-skip-destination-validation"}
	conditionalReads, routes := only("GetObject", "HeadObject"), newRouter(operations())
	for name, r := range modelRequests(t) {
		row := routeOf(t, routes, r)
		if row.handle == nil {
			continue
		}
		for header, values := range r.Header {
			switch {
			case standard.match(header), irrelevant.match(header), row.usesHeader(header):
			case row.takesACL() && aclHeaders.match(header):
			case conditionalReads.includes(&row.operation) && strings.HasPrefix(header, "If-"):
			case requestedFeature(unsupportedHeaders, &row.operation, header, values[0]) == "":
				t.Errorf("%s ignores the header %s", name, header)
			}
		}
		for param := range r.URL.Query() {
			if param != "x-id" && !slices.Contains(row.known, param) {
				t.Errorf("%s ignores the parameter %s", name, param)
			}
		}
	}
}

// snapshot describes all buckets, objects and uploads.
func (f *fakeEngine) snapshot() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	state := map[string]string{}
	for name, b := range f.buckets {
		state[name] = fmt.Sprint(b.created, len(b.uploads))
		for key, o := range b.objects {
			state[name+"/"+key] = fmt.Sprint(o.v, string(o.body))
		}
	}
	return fmt.Sprint(state)
}

//test:race-soak
func TestNoModelSubresourceIsTakenForAPlainRequest(t *testing.T) {
	ts, routes := start(t, Config{}), newRouter(operations())
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	ts.expectOK(t, "PUT", "/empty", "")
	type use struct {
		method, param string
		level         level
	}
	// Sub-resources have no value in the model, except for these three.
	names, served := map[string]bool{"uploadId": true, "partNumber": true, "versionId": true}, map[use]bool{}
	for _, r := range modelRequests(t) {
		row := routeOf(t, routes, r)
		for param, values := range r.URL.Query() {
			if values[0] == "" {
				names[param] = true
			}
			if row.handle != nil && (len(row.need) == 0 || row.need[0] == param) {
				served[use{r.Method, param, row.level}] = true
			}
		}
	}
	before := ts.engine.snapshot()
	for _, name := range slices.Sorted(maps.Keys(names)) {
		for path, lv := range map[string]level{"/": onService, "/empty": onBucket, "/absent": onBucket, "/bucket/key": onObject} {
			for _, method := range []string{"GET", "HEAD", "PUT", "POST", "DELETE"} {
				for _, param := range []string{name, strings.ToUpper(name)} {
					if served[use{method, param, lv}] {
						continue
					}
					if a := ts.do(t, method, path+"?"+param, nil); a.StatusCode != http.StatusNotImplemented || ts.engine.snapshot() != before {
						t.Fatalf("%s %s?%s: %d %s; the store holds %s", method, path, param, a.StatusCode, a.body, ts.engine.snapshot())
					}
				}
			}
		}
	}
}
