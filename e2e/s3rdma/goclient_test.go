package s3rdma

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/aws-sdk-go-v2/service/sts/types"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testrand"
)

// goClients returns clients that use DC, RC and HTTP.
func (c *cluster) goClients(change func(*client.Config)) (clients []*client.Client) {
	for _, transport := range []client.Transport{client.TransportDC, client.TransportRC, client.TransportAny} {
		clients = append(clients, c.client(0, func(cfg *client.Config) {
			cfg.Transport, cfg.HTTPOnly = transport, transport == client.TransportAny
			change(cfg)
		}))
	}
	return clients
}

func (c *cluster) registered(b *client.Buffer, err error) *client.Buffer {
	c.t.Helper()
	c.check(err)
	c.t.Cleanup(func() { c.check(b.Close()) })
	return b
}

// servedAsAsked returns err, or an error for a fallback to HTTP.
func servedAsAsked(cl *client.Client, res client.Result, err error) error {
	if err == nil && res.RDMA != (cl.NoRDMA() == nil) {
		return fmt.Errorf("transport %s: %+v", cl.Transport(), res)
	}
	return err
}

func clientErrorCode(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

func TestGoClientOnOneNode(t *testing.T) {
	c := start(t, 1)
	clients := c.goClients(func(*client.Config) {})
	c.bucket(clients[0], "bucket")
	versioning := []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	if a, err := c.rawBody(t.Context(), 0, clientAddr, "PUT", "/bucket", "versioning=", sigv4.UnsignedPayload, versioning); err != nil || a.status != 200 {
		t.Fatal(a, err)
	}
	body := random(testrand.Stream(t), 300_001)
	c.put("large", body)
	c.put("small", body[:100])
	c.put("empty", []byte{})
	c.checkGoClientSessions()
	c.checkBenchmarkSessions()
	for _, cl := range clients {
		t.Log("transport:", cl.Transport())
		c.checkGoClientVersions(cl, body)
		c.checkGoClientBatches(cl, body)
	}
}

// checkGoClientVersions uploads from a read-only mapping, and reads that version into the heap.
func (c *cluster) checkGoClientVersions(cl *client.Client, body []byte) {
	t, ctx := c.t, c.t.Context()
	mapped, err := syscall.Mmap(-1, 0, len(body), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	c.check(err)
	t.Cleanup(func() { c.check(syscall.Munmap(mapped)) })
	copy(mapped, body)
	c.check(syscall.Mprotect(mapped, syscall.PROT_READ))
	put, err := cl.Put(ctx, "bucket", "changing", c.registered(c.registered(cl.RegisterReadOnly(mapped)).Slice(5, 20_000)), 20_000)
	c.check(servedAsAsked(cl, put, err))
	head, err := cl.Head(ctx, "bucket", "changing")
	if err != nil || head != (client.Result{ETag: put.ETag, VersionID: put.VersionID, Size: 20_000}) {
		t.Fatalf("HEAD: %+v, %v after %+v", head, err, put)
	}
	c.put("changing", body[:50])
	memory := make([]byte, 30)
	b := c.registered(c.registered(cl.Register(memory[1:])).Slice(9, 10))
	if _, err := cl.GetVersion(ctx, "bucket", "changing", client.Version{ETag: head.ETag}, b, 2, 10); clientErrorCode(err) != "PreconditionFailed" {
		t.Errorf("GET of a replaced ETag: %v", err)
	}
	res, err := cl.GetVersion(ctx, "bucket", "changing", client.Version{ETag: head.ETag, ID: head.VersionID}, b, 2, 10)
	c.check(servedAsAsked(cl, res, err))
	if !bytes.Equal(memory, slices.Concat(make([]byte, 10), body[7:17], make([]byte, 10))) {
		t.Errorf("the memory holds %x", memory)
	}
	c.check(cl.Delete(ctx, "bucket", "changing"))
	if _, err := cl.Head(ctx, "bucket", "changing"); clientErrorCode(err) != "NotFound" {
		t.Errorf("HEAD of a deleted key: %v", err)
	}
}

func (c *cluster) checkGoClientBatches(cl *client.Client, body []byte) {
	t, ctx := c.t, c.t.Context()
	memory := bytes.Repeat([]byte{0xee}, 400_000)
	want := bytes.Clone(memory)
	b := c.registered(c.registered(cl.Register(memory)).Slice(10, len(memory)-10))
	for _, at := range []int{99, 200_000} { // an overlap and an overrun
		_, _, err := cl.GetBatch(ctx, "bucket", []client.BatchEntry{{Key: "small"}, {Key: "large", At: &at}}, b)
		if clientErrorCode(err) != "InvalidArgument" || !bytes.Equal(memory, want) {
			t.Errorf("a destination at %d: %v", at, err)
		}
	}
	_, res, err := cl.GetBatch(ctx, "bucket", []client.BatchEntry{{Key: "empty"}, {Key: "missing"}}, b)
	c.check(servedAsAsked(cl, res, err))
	results, res, err := cl.GetBatch(ctx, "bucket", []client.BatchEntry{
		{Key: "small", At: new(640)}, {Key: "missing"}, {Key: "large"}, {Key: "small", Offset: 100},
		{Key: "large", Offset: 299_991, Length: 50, At: new(0)}, {Key: "small", Version: client.Version{ETag: "other"}},
	}, b)
	c.check(servedAsAsked(cl, res, err))
	total := copy(want[10+640:], body[:100]) + copy(want[10+768:], body) + copy(want[10:], body[299_991:])
	var codes []string
	for _, r := range results {
		codes = append(codes, clientErrorCode(r.Err))
	}
	if strings.Join(codes, " ") != "<nil> NoSuchKey <nil> InvalidRange <nil> PreconditionFailed" || res.Bytes != int64(total) || !bytes.Equal(memory, want) {
		t.Errorf("%+v, %+v; the memory is as expected: %t", results, res, bytes.Equal(memory, want))
	}
	exists, err := cl.Exists(ctx, "bucket", slices.Repeat([]string{"empty", "missing", "changing"}, 400))
	if err != nil || !slices.Equal(exists, slices.Repeat([]bool{true, false, false}, 400)) {
		t.Errorf("Exists: %v, %v", exists, err)
	}
	if _, err := cl.Exists(ctx, "no-bucket", []string{"key"}); clientErrorCode(err) != "NoSuchBucket" {
		t.Errorf("Exists in a missing bucket: %v", err)
	}
}

func (c *cluster) newSession() (session *types.Credentials) {
	service := sts.New(sts.Options{BaseEndpoint: new(c.nodes[0].url()), Region: "us-east-1",
		Credentials: credentials.NewStaticCredentialsProvider(c.accessKey, c.secretKey, "")})
	c.poll("a session", func() error {
		out, err := service.AssumeRole(c.t.Context(), &sts.AssumeRoleInput{RoleArn: new("arn:aws:iam::000000000000:role/any"), RoleSessionName: new("test")})
		if err == nil {
			session = out.Credentials
		}
		return err
	})
	return session
}

// checkGoClientSessions gives each client a session that the node refuses, one that is about to
// expire, and a lasting one. An RC connection belongs to the session that made it.
func (c *cluster) checkGoClientSessions() {
	var lasting atomic.Int64
	clients := c.goClients(func(cfg *client.Config) {
		fetches := 0
		cfg.AccessKey, cfg.SecretKey = "", ""
		cfg.Credentials = &client.CredentialSource{Fetch: func(context.Context) (client.Credentials, error) {
			s := c.newSession()
			fetches++
			switch fetches {
			case 1:
				s.SessionToken = c.newSession().SessionToken
			case 2:
				s.Expiration = new(time.Now().Add(time.Second))
			default:
				lasting.Add(1)
			}
			return client.Credentials{AccessKey: *s.AccessKeyId, SecretKey: *s.SecretAccessKey, SessionToken: *s.SessionToken, Expires: *s.Expiration}, nil
		}}
	})
	c.poll("refreshed sessions", func() error {
		refreshed := int(lasting.Load()) // before the reads, which then use the new sessions
		for _, cl := range clients {
			res, err := cl.Get(c.t.Context(), "bucket", "small", c.registered(cl.Register(make([]byte, 100))), 0, 0)
			c.check(servedAsAsked(cl, res, err))
		}
		if refreshed != len(clients) {
			return fmt.Errorf("%d clients have refreshed", refreshed)
		}
		return nil
	})
}

func (c *cluster) checkBenchmarkSessions() {
	s := c.newSession()
	printed, err := json.Marshal(s)
	c.check(err)
	for _, line := range []string{"bench --size 1KiB --duration 10ms", "rdma-bench --sizes 1KiB --count 8 --shared-buffer --verify"} {
		args := strings.Fields(line + " --op put --concurrency 2 --endpoint " + c.nodes[0].url())
		fixed := exec.Command(c.bin, args...)
		fixed.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+*s.AccessKeyId, "AWS_SECRET_ACCESS_KEY="+*s.SecretAccessKey, "AWS_SESSION_TOKEN="+*s.SessionToken)
		// The process first prints a key that the node refuses.
		const process = `if [ -e asked ]; then printenv SESSION; else : >asked; echo '{"AccessKeyId":"gone","SecretAccessKey":"b"}'; fi`
		refreshed := exec.Command(c.bin, append(args, "--credential-process", process)...)
		refreshed.Dir, refreshed.Env = c.t.TempDir(), append(os.Environ(), "SESSION="+string(printed))
		for _, cmd := range []*exec.Cmd{fixed, refreshed} {
			if out, err := cmd.CombinedOutput(); err != nil {
				c.t.Errorf("%s: %v: %s", cmd, err, out)
			}
		}
	}
}
