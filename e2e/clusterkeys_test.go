package e2e

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/hashicorp/memberlist"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

// keyRig is a cluster whose keys are rotated while clients write and read.
type keyRig struct {
	*cluster
	nodeKey *pki.NodeKey

	rounds  atomic.Int64 // of writing and reading back
	mu      sync.Mutex
	written map[string]digest
}

func newKeyRig(t *testing.T, o options) *keyRig {
	t.Parallel()
	key, file := pki.NewSealKey(), filepath.Join(t.TempDir(), "node.key")
	must.Succeed(t, os.WriteFile(file, fmt.Appendf(nil, "%x\n", key), 0o600))
	o.nodes, o.env = 4, append(o.env, "OBJ_NODE_KEY_FILE="+file, testcluster.NoCache)
	c := startCluster(t, o)
	createBucket(t, c.sdk(c.Nodes[0], 5), "keys")
	return &keyRig{cluster: c, nodeKey: pki.NewNodeKey(file, [][]byte{key}), written: map[string]digest{}}
}

// load writes and reads through the nodes, without retries. Any failure fails the test.
func (r *keyRig) load(via ...node) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	for _, n := range via {
		workers.Go(func() {
			cl := r.sdk(n, 1)
			for i := 0; ctx.Err() == nil; i++ {
				key, body := rand.Text(), make([]byte, []int{100, 40 << 10, 600 << 10}[i%3])
				rand.Read(body)
				err := putObject(r.t, cl, "keys", key, body)
				if err == nil {
					r.mu.Lock()
					r.written[key] = digestBytes(body)
					r.mu.Unlock()
					err = readBack(r.t, cl, "keys", key, digestBytes(body))
				}
				if err != nil {
					r.t.Errorf("through %s: %v", n.Name, err)
				}
				r.rounds.Add(1)
				select { // paces the load, so that the data stays small on a slow machine
				case <-ctx.Done():
				case <-time.After(50 * time.Millisecond):
				}
			}
		})
	}
	stop = func() {
		cancel()
		workers.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

func (r *keyRig) await(what string, f func() error) {
	r.t.Helper()
	testwait.Await(r.t, what, f)
}

func (r *keyRig) awaitRequests() {
	r.t.Helper()
	goal := r.rounds.Load() + 6
	r.await("more requests", func() error {
		if r.rounds.Load() < goal {
			return errors.New("too few so far")
		}
		return nil
	})
}

func (r *keyRig) readAll(via node) {
	r.t.Helper()
	cl := r.sdk(via, 5)
	for key, want := range r.written {
		must.Succeed(r.t, readBack(r.t, cl, "keys", key, want))
	}
}

func (r *keyRig) admin(n node) *admin.Client {
	c, err := admin.NewClient([]string{n.Admin}, r.AccessKey, r.SecretKey, r.Region)
	must.Succeed(r.t, err)
	return c
}

// advance takes the rotation of the first keys to the next step, as soon as all nodes answer.
func (r *keyRig) advance(via node, reached func(admin.ClusterKeys) bool) {
	r.t.Helper()
	r.await("the next step", func() error {
		keys, err := r.admin(via).ClusterKeys(r.t.Context())
		if err == nil && !reached(keys) {
			keys, err = r.admin(via).RotateClusterKeys(r.t.Context(), admin.RotateRequest{Start: true, Now: true})
		}
		if err == nil && !reached(keys) {
			err = fmt.Errorf("got %+v", keys)
		}
		return err
	})
}

func (r *keyRig) session(n node) credentials.StaticCredentialsProvider {
	root := credentials.NewStaticCredentialsProvider(r.AccessKey, r.SecretKey, "")
	out, err := sts.New(sts.Options{BaseEndpoint: &n.S3, Region: r.Region, Credentials: root}).
		AssumeRole(r.t.Context(), &sts.AssumeRoleInput{RoleArn: new("arn:aws:iam::000000000000:role/any"), RoleSessionName: new("test")})
	must.Succeed(r.t, err)
	return credentials.NewStaticCredentialsProvider(*out.Credentials.AccessKeyId, *out.Credentials.SecretAccessKey, *out.Credentials.SessionToken)
}

// wantCode lists the buckets through every node. An empty code is a success.
func (r *keyRig) wantCode(code string, key aws.CredentialsProvider) {
	r.t.Helper()
	for _, n := range r.Nodes {
		_, err := r.sdk(n, 5).ListBuckets(r.t.Context(), nil, func(o *s3.Options) { o.Credentials = key })
		if a, _ := answered(err); a.code != code || (code == "" && err != nil) {
			r.t.Errorf("%s answered %v, expected %q", n.Name, err, code)
		}
	}
}

func (r *keyRig) credentials(dir string) *pki.Credentials {
	r.t.Helper()
	creds, err := pki.OpenCredentials(dir, r.nodeKey)
	must.Succeed(r.t, err)
	return creds
}

// pinger returns a call to node 1 with a folder's certificate. It keeps its connection open, and
// accepts any server, so that an error is the server's refusal.
func (r *keyRig) pinger(creds *pki.Credentials) func() error {
	addr := r.Nodes[0].Internode
	client, err := wire.NewClient(wire.ClientConfig{Self: creds.Node, Resolve: func(ident.Node) (string, bool) { return addr, true },
		TLS: func(id ident.Node) *tls.Config {
			conf := creds.ClientConfig(id, pki.ProtoRPC)
			conf.VerifyConnection = nil
			return conf
		}})
	must.Succeed(r.t, err)
	r.t.Cleanup(func() { _ = client.Close() })
	return func() error {
		_, err := client.Call(testwait.Context(r.t, patience.Limit), 1, wire.MethodPing, nil)
		return err
	}
}

// gossipWith exchanges the list of members with a node, using a folder's gossip key. It can also
// read the node's own key, so that an error is the node's refusal.
func (r *keyRig) gossipWith(n node, creds, nodes *pki.Credentials) error {
	host, port, err := net.SplitHostPort(n.Internode)
	must.Succeed(r.t, err)
	number, err := strconv.Atoi(port)
	must.Succeed(r.t, err)
	conf := memberlist.DefaultLocalConfig()
	conf.Name = "test"
	conf.BindAddr = host
	conf.BindPort = 0
	conf.AdvertisePort = 0
	conf.LogOutput = io.Discard
	conf.Label, conf.TCPTimeout = "objstore/"+creds.Cluster.String(), patience.Limit
	conf.Keyring, err = memberlist.NewKeyring([][]byte{nodes.Gossip}, creds.Gossip)
	must.Succeed(r.t, err)
	conf.ProbeInterval = 0
	conf.GossipInterval = 0
	conf.PushPullInterval = 0
	list, err := memberlist.Create(conf)
	must.Succeed(r.t, err)
	defer func() { _ = list.Shutdown() }()
	_, err = list.Join([]string{net.JoinHostPort(host, strconv.Itoa(number+1))})
	return err
}

func inPhase(phase string) func(admin.ClusterKeys) bool {
	return func(k admin.ClusterKeys) bool { return k.Phase == phase }
}

func TestAKeyRotationSurvivesAKillInEachPhase(t *testing.T) {
	testcluster.Soak(t)
	r := newKeyRig(t, options{args: []string{"--drives", "2"}})
	n1 := r.Nodes[0]
	n2 := r.Nodes[1]
	n4 := r.Nodes[3]
	var alice admin.Key
	must.Succeed(t, json.Unmarshal(r.run("admin", "user", "add", "alice", "--policy", "read-only", "--json", "--dir", r.dir), &alice))
	oldSession, oldToken := r.session(n1), r.run("cluster", "token", "--dir", r.dir)
	copied := n4
	copied.Data = []string{filepath.Join(t.TempDir(), "1"), filepath.Join(t.TempDir(), "2")}
	r.kill("n4")
	for i, dir := range n4.Data {
		must.Succeed(t, exec.CommandContext(t.Context(), "cp", "-a", dir, copied.Data[i]).Run())
	}
	r.startNode("n4")
	old := r.credentials(copied.Data[0])
	ping := r.pinger(r.credentials(n2.Data[0])) // a restart of its node would close the connection too
	must.Succeed(t, r.gossipWith(n1, old, old))

	stop := r.load(n1, n2)
	for _, step := range []struct {
		victim  string // takes the step, and is then killed
		reached func(admin.ClusterKeys) bool
	}{
		{"n3", inPhase("trust")}, {"n4", inPhase("use")},
		{"n3", func(k admin.ClusterKeys) bool { return !k.SessionsEnd.IsZero() }}, {"n4", inPhase("drop")},
	} {
		r.await("the old certificate to work", ping)
		r.advance(r.node(step.victim), step.reached)
		r.kill(step.victim)
		r.awaitRequests()
		r.await("the command to name the node", func() error {
			if _, err := r.try("admin", "cluster", "rotate-keys", "--now", "--dir", n1.Data[0]); err == nil {
				t.Fatalf("the rotation finished without %s", step.victim)
			} else if !strings.Contains(err.Error(), "node "+step.victim+": ") {
				return err
			}
			return nil
		})
		// One drive was absent, and returns with the keys from before.
		if step.victim == "n4" {
			must.Succeed(t, old.Write(n4.Data[0]))
		}
		r.startNode(step.victim)
	}
	r.advance(n2, inPhase(""))
	r.awaitRequests()
	stop()
	r.readAll(r.node("n4"))
	r.wantCode("", credentials.NewStaticCredentialsProvider(alice.AccessKey, alice.Secret, ""))
	r.wantCode("", r.session(n2))
	for _, n := range r.Nodes {
		for _, dir := range n.Data {
			if k := r.credentials(dir).Keyring(); len(k.Accepted()) != 1 || k.Current.Number == 0 {
				t.Errorf("%s has %v", dir, k.Accepted())
			}
		}
	}

	r.wantCode("InvalidToken", oldSession)
	if err := ping(); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("a call with the old certificate, on its open connection: %v", err)
	}
	current := r.credentials(n4.Data[0])
	if r.pinger(old)() == nil || r.gossipWith(n1, old, current) == nil {
		t.Error("the old certificate or the old gossip key was accepted")
	}
	must.Succeed(t, errors.Join(r.pinger(current)(), r.gossipWith(n1, current, current)))
	r.wantTokenRefused(n1, string(oldToken), current)
	r.wantCopyRefused(copied)
}

// wantTokenRefused tries an old join token as it is, and with the new CA's fingerprint.
func (r *keyRig) wantTokenRefused(via node, text string, current *pki.Credentials) {
	t := r.t
	token, err := pki.ParseToken(text)
	must.Succeed(t, err)
	_, csr, err := pki.NewKey()
	must.Succeed(t, err)
	req := pki.NewJoinRequest(token, csr)
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	req.Drives = []pki.JoinDrive{{UUID: ident.New(), Path: "/d", Capacity: 1 << 30}}
	body, err := req.Encode()
	must.Succeed(t, err)
	for _, want := range []string{"you need a new token", "unknown or used up"} {
		_, err := wire.CallOnce(testwait.Context(t, patience.Limit), nil, via.Internode, pki.JoinConfig(token), pki.ProtoJoin, wire.MethodJoin, body)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a join with an old token: %v, expected %q", err, want)
		}
		token.CA = pki.Fingerprint(current.CACert)
	}
}

// wantCopyRefused starts a server on the old folders, in the place of their node.
func (r *keyRig) wantCopyRefused(copied node) {
	r.kill(copied.Name)
	server := spareNode(r.t, copied.Data...)
	server.Env = r.settings()
	must.Succeed(r.t, server.Start("--allow-shared-device"))
	defer server.Kill()
	r.await("the copy to say why it is refused", func() error {
		if out := server.Process.Output(); !strings.Contains(out, "before a key rotation") {
			return errors.New(out)
		}
		return nil
	})
	if server.Ready(r.t.Context()) == nil {
		r.t.Error("the copy is ready")
	}
}

func TestANodeIsReplacedWhileARotationWaitsForSessions(t *testing.T) {
	r := newKeyRig(t, options{env: []string{"OBJ_SHARD_TLS=off"}})
	n1, n4 := r.Nodes[0], r.Nodes[3]
	rotate := func(flags ...string) (string, error) {
		out, err := r.try(append([]string{"admin", "cluster", "rotate-keys", "--dir", n1.Data[0]}, flags...)...)
		return string(out), err
	}
	unfinished := func() bool {
		info, err := r.infoOf(n1.Data[0])
		must.Succeed(t, err)
		return slices.ContainsFunc(info.Health.All(), func(f admin.Finding) bool { return f.Kind == admin.KindKeyRotation })
	}
	oldSession := r.session(n1)
	stop := r.load(n1)
	_, err := rotate()
	if exit := new(exec.ExitError); !errors.As(err, &exit) || exit.ExitCode() != 3 || !strings.Contains(err.Error(), "add --now") || !unfinished() {
		t.Fatalf("got %v, expected exit status 3 and a notice", err)
	}

	r.kill("n4")
	moveAway(t, n4)
	r.await("n4 to count as down", func() error {
		info, err := r.infoOf(n1.Data[0])
		if err == nil && nodeNamed(&info, "n4").State != "dead" {
			err = errors.New("not yet")
		}
		return err
	})
	r.replaceNode(n4, n1)
	r.await("the new node to accept the old session", func() error {
		_, err := r.sdk(n4, 1).ListBuckets(t.Context(), nil, func(o *s3.Options) { o.Credentials = oldSession })
		return err
	})

	for generation := 1; generation <= 2; generation++ {
		var out string
		r.await("the rotation", func() (err error) {
			out, err = rotate("--now")
			return err
		})
		fingerprint := fmt.Sprintf("%x", pki.Fingerprint(r.credentials(n4.Data[0]).CACert))
		for _, want := range []string{"ROTATED", fmt.Sprint("Generation:  ", generation), fingerprint, "objstore admin backup", r.AccessKey} {
			if !strings.Contains(out, want) {
				t.Errorf("the output lacks %q:\n%s", want, out)
			}
		}
	}
	stop()
	if unfinished() {
		t.Error("the notice remains")
	}
	r.wantCode("InvalidToken", oldSession)
	r.readAll(n4)
}
