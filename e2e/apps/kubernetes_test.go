package apps

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// The test has a network namespace of its own, so these ports are free.
const (
	kubeURL = "https://127.0.0.1:6443"
	etcdURL = "http://127.0.0.1:2379"
	kubeCA  = "certs/apiserver.crt"
)

// kubernetes is an API server with the service accounts "trainer" and "other".
type kubernetes struct {
	*fixture
	adminToken string
	key        *rsa.PrivateKey // signs its tokens
}

func startKubernetes(f *fixture) *kubernetes {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	f.check(err)
	k := &kubernetes{fixture: f, adminToken: rand.Text(), key: key}
	f.writeTree(".", tree{"users.csv": []byte(k.adminToken + ",admin,admin,system:masters\n"),
		"sa.key": pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})})
	start := func(program, readyURL string, args ...string) {
		cmd := exec.Command(testenv.AppTool(f, "kubernetes/bin/"+program), args...)
		cmd.Dir, cmd.Env = f.dir, []string{"HOME=" + f.dir}
		startDaemon(f.T, cmd, func() error {
			if _, stderr, err := f.try(testenv.Program(f, "curl"), k.curlArgs(readyURL)...); err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		})
	}
	start("etcd", etcdURL+"/health", "--listen-client-urls="+etcdURL, "--advertise-client-urls="+etcdURL)
	start("kube-apiserver", kubeURL+"/readyz", "--etcd-servers="+etcdURL, "--cert-dir=certs",
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--authorization-mode=RBAC", "--token-auth-file=users.csv", "--service-account-issuer="+kubeURL,
		"--service-account-key-file=sa.key", "--service-account-signing-key-file=sa.key")
	k.await("/api/v1/namespaces/default", k.curlArgs)
	for _, name := range []string{"trainer", "other"} {
		k.create("/api/v1/namespaces/default/serviceaccounts", `{"metadata": {"name": "`+name+`"}}`)
	}
	return k
}

func anonymousCurlArgs(url string) []string {
	if strings.HasPrefix(url, kubeURL) {
		return []string{"-fsS", "--cacert", kubeCA, url}
	}
	return []string{"-fsS", url}
}

func (k *kubernetes) curlArgs(url string) []string {
	return append(anonymousCurlArgs(url), "-H", "Authorization: Bearer "+k.adminToken)
}

// await returns a document once it is served. Kubernetes applies changes asynchronously.
func (k *kubernetes) await(path string, args func(url string) []string) []byte {
	return k.run("curl", append(args(kubeURL+path), "--retry", "60", "--retry-delay", "1", "--retry-all-errors")...)
}

func (k *kubernetes) create(path, object string) []byte {
	return k.run("curl", append(k.curlArgs(kubeURL+path), "-H", "Content-Type: application/json", "-d", object)...)
}

func (k *kubernetes) token(account, audience string) string {
	var answer struct{ Status struct{ Token string } }
	k.check(json.Unmarshal(k.create("/api/v1/namespaces/default/serviceaccounts/"+account+"/token",
		`{"spec": {"audiences": ["`+audience+`"]}}`), &answer))
	return answer.Status.Token
}

// reissue changes one claim and signs with the server's key. Kubernetes issues no token for less
// than 10 minutes.
func (k *kubernetes) reissue(token, claim string, value any) string {
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.RS256})
	k.check(err)
	var claims map[string]any
	k.check(parsed.Claims(k.key.Public(), &claims))
	claims[claim] = value
	key := jose.JSONWebKey{Key: k.key, KeyID: parsed.Headers[0].KeyID}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
	k.check(err)
	token, err = jwt.Signed(signer).Claims(claims).Serialize()
	k.check(err)
	return token
}

func TestKubernetesJobsNeedNoStoredKey(t *testing.T) {
	testcluster.Soak(t)
	if !testcluster.Isolate(t) { // a client that ignored AWS_ENDPOINT_URL would send its token to AWS
		return
	}
	f := newFixture(t, startCluster(t), "models")
	aws, python := testenv.AppTool(f, "kubernetes/bin/aws"), testenv.AppTool(f, "conda/bin/python")
	k := startKubernetes(f)
	token, stored := k.token("trainer", "objstore"), tree{}
	upload := func(prefix string) {
		pod := f.pod(token)
		pod.run(python, f.script("boto3_web_identity.py"), f.bucket, prefix+"boto3")
		pod.run(aws, "s3", "cp", "model", "s3://models/"+prefix+"cli")
		stored[prefix+"boto3"], stored[prefix+"cli"] = []byte("weights"), []byte("weights")
		f.requireTree(f.readObjects(""), stored)
	}

	f.writeTree(".", tree{"jwks.json": k.await("/openid/v1/jwks", k.curlArgs)})
	f.admin("provider put k8s --keys-file jwks.json --issuer " + kubeURL)
	f.addTrainer()
	upload("pasted/")

	const discover = "provider put k8s --issuer " + kubeURL + " --issuer-ca " + kubeCA
	f.requireMatch(f.refused(testcluster.MustBinary(f), f.adminArgs(discover)...), "403.*issuer-discovery")
	k.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", `{"metadata": {"name": "discovery"},
		"roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
		"subjects": [{"kind": "Group", "name": "system:unauthenticated"}]}`)
	k.await("/openid/v1/jwks", anonymousCurlArgs)
	f.requireMatch(f.admin(discover), "fetched from the issuer")
	upload("discovered/")
	f.requireOurClientsRenew(token)

	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(token, ".")[1] + "."
	for want, bad := range map[string]string{
		"ExpiredTokenException":                    k.reissue(token, "exp", time.Now().Unix()-1),
		"InvalidIdentityToken.*audience":           k.token("trainer", "vault"),
		"InvalidIdentityToken.*different provider": k.reissue(token, "iss", kubeURL+"/other"),
		"InvalidIdentityToken.*signed with":        unsigned,
		"AccessDenied.*default:other":              k.token("other", "objstore"),
	} {
		f.requireMatch(f.pod(bad).refused(aws, "s3", "ls", "models"), want)
	}

	pod := f.pod(token)
	pod.run(aws, "s3", "ls", "models") // the CLI keeps its session in the pod's home
	f.admin("role remove trainer")
	f.requireMatch(pod.refused(aws, "s3", "ls", "models"), "InvalidToken.*ListObjectsV2")
	f.requireMatch(f.pod(token).refused(aws, "s3", "ls", "models"), "AccessDenied.*no role")
	f.requireAudited(token)
}
