package s3

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	miniosigner "github.com/minio/minio-go/v7/pkg/signer"

	"objstore/console"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/policy"
	"objstore/internal/edge/batchget"
	"objstore/internal/test/testrand"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

// storedVersion is one version of a key. Each has its own four bytes.
type storedVersion struct{ key, id, data string }

// denyServer has a hidden folder and an open one, with versions of each kind.
type denyServer struct {
	*teamServer
	nic      *memory
	console  http.Handler
	versions []storedVersion
}

func startDenying(t *testing.T) *denyServer {
	s := &denyServer{teamServer: startTeam(t), nic: &memory{packs: true}}
	s.serve(Config{SigV2: true}, func(d *Deps) { d.RDMA = s.nic })
	s.expect(s.root, "(200)", "PUT /scratch", "")
	for generation := range 3 {
		for _, folder := range []string{"hidden", "open"} {
			v := storedVersion{key: folder + "/a.txt", id: "null", data: fmt.Sprintf("%.2s#%d", folder, generation)}
			a := s.expect(s.root, "(200)", "PUT /bucket/"+v.key, v.data, "x-amz-tagging", "class="+folder)
			if generation > 0 {
				v.id = a.Header.Get("X-Amz-Version-Id")
			}
			s.versions = append(s.versions, v)
			if generation == 2 {
				s.versions = append(s.versions, storedVersion{v.key, "", v.data})
			}
		}
		s.expect(s.root, "(200)", "PUT /bucket?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	}
	var err error
	s.console, err = console.New(console.Config{AllowHTTP: true, Identify: s.cluster.Authority.Identify, Now: time.Now,
		Backend: console.Backend{Admin: http.NotFoundHandler(), S3: s.Config.Handler, Region: DefaultRegion},
		Can:     func(*http.Request, *iam.Identity, string, string, string) bool { return true },
		Audit:   func(audit.Event) {}})
	s.check(nil, err)
	return s
}

// drawReader returns a user who has a grant, read-only or read-write, and a Deny of the hidden folder.
func (s *denyServer) drawReader(random *rand.Rand, name string) (who *iam.Identity, description string) {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	rights := []iam.Change{
		{Grant: []iam.Grant{{Bucket: "bucket"}}}, {Grant: []iam.Grant{{Bucket: "bucket", Write: true}}},
		{Attach: []string{"read-only"}}, {Attach: []string{"read-write"}},
	}[random.IntN(4)]
	actions := pick("s3:GetObject", "S3:getobject s3:PutObject", "s3:*Object", "s3:GetObjec?")
	resource, extra := pick("bucket/hidden/*", "bucket/hid*", "bucket/hidden/a.txt", "bucket/*n/a.txt", "bucket/*"), []string{}
	if resource == "bucket/*" || resource == "bucket/*n/a.txt" {
		actions = "s3:GetObject"
		extra = append(extra, pick(onCondition("StringEquals", "s3:ExistingObjectTag/class", "hidden"),
			onCondition("StringNotEquals", "s3:ExistingObjectTag/class", "open")))
	} else if random.IntN(2) == 0 {
		extra = append(extra, pick(onCondition("NotIpAddress", policy.KeySourceIP, "10.0.0.0/8"),
			onCondition("StringEquals", policy.KeyUsername, name), onCondition("Null", policy.KeyVersionID, "true")))
	}
	deny := denying(actions, resource, extra...)
	own, group := iam.Change{Join: []string{name}, Grant: []iam.Grant{{Bucket: "scratch", Write: true}}}, iam.Change{}
	holder := []*iam.Change{&own, &group}[random.IntN(2)]
	holder.Grant, holder.Attach = append(holder.Grant, rights.Grant...), rights.Attach
	place := pick("user", "group", "bucket")
	if place != "bucket" {
		s.check(nil, s.cluster.Authority.PutPolicy(s.t.Context(), name, policyWith(deny)))
		holder = map[string]*iam.Change{"user": &own, "group": &group}[place]
		holder.Attach = append(holder.Attach, name)
	}
	s.check(s.cluster.Authority.CreateGroup(s.t.Context(), name, group))
	who = s.cluster.AddUser(name, own)
	s.expect(s.root, "(204)", "DELETE /bucket?policy", "")
	if place == "bucket" {
		s.setBucketPolicy(denying(actions, resource, append(extra, pick(toEveryone, `"Principal":{"AWS":"arn:aws:iam:::user/`+name+`"}`))...))
	}
	return who, fmt.Sprintf("user %+v, group %+v, and in the %s's policy %s", own, group, place, deny)
}

// ways returns what each way of reading a version yields.
func (s *denyServer) ways(who *iam.Identity, cookie *http.Cookie, v storedVersion) map[string]string {
	target, separator := "/bucket/"+v.key, "?"
	if v.id != "" {
		target, separator = target+"?versionId="+v.id, "&"
	}
	body := func(r *http.Request) string { return string(s.send(s.t, r).body) }
	get := func(who *iam.Identity, target string, headers ...string) string {
		return body(s.build(who, "GET "+target, "", headers...))
	}
	got := map[string]string{
		"GET":     get(who, target),
		"a range": get(who, target, "Range", "bytes=0-3"),
		"a part":  get(who, target+separator+"partNumber=1"),
	}

	v4 := s.build(nil, "GET "+target, "")
	signerOf(who).Presign(v4, time.Minute)
	got["a Version 4 URL"] = body(v4)
	got["a Version 2 URL"] = body(miniosigner.PreSignV2(*s.build(nil, "GET "+target, ""), who.AccessKey, string(who.Secret), 60, false))

	session, err := s.cluster.Authority.NewSession(s.t.Context(), who, &iam.SessionRequest{Policy: policyWith(allowing("s3:*", "*"))})
	s.check(session, err)
	r := s.build(nil, "GET "+target, "", "x-amz-security-token", string(session.Token))
	signerOf(&iam.Identity{AccessKey: session.AccessKey, Secret: session.Secret}).Sign(r, authtest.Hash(nil))
	got["a session"] = body(r)

	batch := batchget.Request{Entries: []batchget.Entry{{Key: v.key, VersionID: v.id}}}
	got["a batch"] = s.batch(who, batch).bodies[0]
	for name, read := range map[string]func(token ...string){
		"RDMA":              func(token ...string) { get(who, target, token...) },
		"a batch over RDMA": func(token ...string) { s.batch(who, batch, token...) },
	} {
		s.nic.swap(make([]byte, 4))
		read(rdma.HeaderToken, tokenOf(4))
		got[name] = string(s.nic.swap(nil))
	}

	s.expect(s.root, "(204)", "DELETE /scratch/copy", "")
	body(s.build(who, "PUT /scratch/copy", "", "x-amz-copy-source", target, "x-amz-tagging-directive", "REPLACE"))
	got["a copy"] = get(s.root, "/scratch/copy")
	s.expect(s.root, "(204)", "DELETE /scratch/copy", "")
	upload := "/scratch/copy?uploadId=" + s.expect(who, "(200)", "POST /scratch/copy?uploads", "").element("UploadId")
	part := s.send(s.t, s.build(who, "PUT "+upload+"&partNumber=1", "", "x-amz-copy-source", target))
	body(s.build(who, "POST "+upload, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+part.element("ETag")+
		"</ETag></Part></CompleteMultipartUpload>"))
	got["a copied part"] = get(s.root, "/scratch/copy")

	response, err := s.localReader(who).RoundTrip(httptest.NewRequest(http.MethodGet, target, nil))
	s.check(response, err)
	defer response.Body.Close()
	read, err := io.ReadAll(response.Body)
	s.check(read, err)
	got["a replication rule"] = string(read)

	r = httptest.NewRequest(http.MethodGet, "/console/download?"+url.Values{"bucket": {"bucket"}, "key": {v.key}, "version": {v.id}}.Encode(), nil)
	r.AddCookie(cookie)
	got["the console"] = s.browse(r).Body.String()
	return got
}

func (s *denyServer) browse(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.console.ServeHTTP(w, r)
	return w
}

func (s *denyServer) signIn(who *iam.Identity) *http.Cookie {
	form := url.Values{"access-key": {who.AccessKey}, "secret-key": {string(who.Secret)}}
	r := httptest.NewRequest(http.MethodPost, "/console/sign-in", strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Origin", "http://"+r.Host)
	cookie, err := http.ParseSetCookie(s.browse(r).Header().Get("Set-Cookie"))
	s.check(cookie, err)
	return cookie
}

// swap replaces the client's memory, and returns what it held.
func (m *memory) swap(b []byte) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.b, b = b, m.b
	return b
}

//test:race-soak
func TestNoGrantLeadsPastADenyOfGetObject(t *testing.T) {
	s, random := startDenying(t), rand.New(testrand.Stream(t))
	rounds := 40
	if testing.Short() {
		rounds = 6
	}
	for round := range rounds {
		who, description := s.drawReader(random, fmt.Sprint("reader", round))
		cookie := s.signIn(who)
		for _, v := range s.versions {
			for way, got := range s.ways(who, cookie, v) {
				if strings.Contains(got, v.data) != strings.HasPrefix(v.key, "open/") {
					t.Fatalf("with %s,\n%s of %+v gave %.400q", description, way, v, got)
				}
			}
		}
	}
}
