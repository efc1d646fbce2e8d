package s3

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/iam"
	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

const (
	quickRequest = "GET /bucket?max-keys=1"
	slowRequest  = quickRequest + "&prefix=slow" // it works until crowd.finish
)

// gatedEngine delays the listings and batches of "slow" until its gate is closed.
type gatedEngine struct {
	Engine
	gate    chan struct{}
	entered *atomic.Int64
}

func (e gatedEngine) pass(ctx context.Context, name string) error {
	if name != "slow" {
		return nil
	}
	e.entered.Add(1)
	select {
	case <-e.gate:
		return nil
	case <-ctx.Done():
		return oerr.E("test", oerr.Busy, ctx.Err())
	}
}

func (e gatedEngine) List(ctx context.Context, req *object.ListRequest) (object.ListResult, error) {
	if err := e.pass(ctx, req.Prefix); err != nil {
		return object.ListResult{}, err
	}
	return e.Engine.List(ctx, req)
}

func (e gatedEngine) OpenBatch(ctx context.Context, bucket string, entries []object.BatchEntry, withBody bool) (*object.Batch, error) {
	if err := e.pass(ctx, entries[0].Key); err != nil {
		return nil, err
	}
	return e.Engine.OpenBatch(ctx, bucket, entries, withBody)
}

// crowd sends many requests straight to a handler, under synctest. Its bucket is open to everyone.
type crowd struct {
	*browserServer
	t       *testing.T
	engine  gatedEngine
	finish  func()
	signers map[string]*authtest.Signer
}

func withCrowd(t *testing.T, cfg Config, test func(*testing.T, *crowd)) {
	synctest.Test(t, func(t *testing.T) {
		c := &crowd{t: t, signers: map[string]*authtest.Signer{}}
		c.browserServer = newBrowserServer(t, cfg, func(d *Deps) {
			c.engine = gatedEngine{&smallParts{Engine: d.Engine.(*object.Engine)}, make(chan struct{}), new(atomic.Int64)}
			d.Engine = c.engine
			d.RDMA = &memory{}
		})
		c.finish = sync.OnceFunc(func() { close(c.engine.gate) })
		defer synctest.Wait()
		defer c.finish()
		open := policyWith(allowing("s3:*", "bucket", toEveryone), allowing("s3:*", "bucket/*", toEveryone))
		if err := c.iam.Authority.SetBucketPolicy(t.Context(), "bucket", open); err != nil {
			t.Fatal(err)
		}
		test(t, c)
	})
}

// build returns a request of a user, or an anonymous one if who is an address with a port.
func (c *crowd) build(who, line, body string, headers ...string) *http.Request {
	method, target, _ := strings.Cut(line, " ")
	r := httptest.NewRequestWithContext(c.t.Context(), method, target, strings.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if strings.Contains(who, ":") {
		r.RemoteAddr = who
		return r
	}
	if c.signers[who] == nil {
		key := c.userKey(who, iam.Change{Attach: []string{"s3-admin"}})
		c.signers[who] = &authtest.Signer{AccessKey: key.AccessKeyID, Secret: key.SecretAccessKey,
			Region: DefaultRegion, Now: time.Now()}
	}
	c.signers[who].Sign(r, authtest.Hash([]byte(body)))
	return r
}

// exchange is a request in the background. It is also its response writer.
type exchange struct {
	*httptest.ResponseRecorder
	reads chan struct{} // if set, the client takes nothing until it is closed
	done  chan struct{}
	took  time.Duration
}

func (x *exchange) Write(p []byte) (int, error) {
	if x.reads != nil {
		<-x.reads
	}
	return x.ResponseRecorder.Write(p)
}

func (c *crowd) start(r *http.Request, reads chan struct{}) *exchange {
	x := &exchange{ResponseRecorder: httptest.NewRecorder(), reads: reads, done: make(chan struct{})}
	go func(began time.Time) {
		defer close(x.done)
		c.handler.ServeHTTP(x, r)
		x.took = time.Since(began)
	}(time.Now())
	synctest.Wait()
	return x
}

// flood starts count requests without a body.
func (c *crowd) flood(count int, who, line string) (all []*exchange) {
	for range count {
		all = append(all, c.start(c.build(who, line, ""), nil))
	}
	return all
}

func (c *crowd) expectServed(all ...*exchange) {
	c.t.Helper()
	for _, x := range all {
		<-x.done
		if x.Code >= http.StatusMultipleChoices {
			c.t.Fatalf("%d after %v: %s", x.Code, x.took, x.Body)
		}
	}
}

func (c *crowd) expectServedAtOnce(who string) {
	c.t.Helper()
	x := c.flood(1, who, quickRequest)[0]
	c.expectServed(x)
	if x.took > 0 {
		c.t.Errorf("%s waited for %v", who, x.took)
	}
}

func (c *crowd) expectSlowDown(after time.Duration, all ...*exchange) {
	c.t.Helper()
	for _, x := range all {
		<-x.done
		if !strings.Contains(x.Body.String(), "SlowDown") || x.Header().Get("Retry-After") == "" || x.took != after {
			c.t.Fatalf("after %v, want %v: %d %v %s", x.took, after, x.Code, x.Header(), x.Body)
		}
	}
}

// gatedBody delivers its last byte once its gate is closed.
type gatedBody struct {
	rest *bytes.Reader
	gate chan struct{}
}

func (b gatedBody) Read(p []byte) (int, error) {
	if b.rest.Len() > 1 {
		return b.rest.Read(p[:min(len(p), b.rest.Len()-1)])
	}
	<-b.gate
	n, _ := b.rest.Read(p)
	return n, io.EOF
}

func stallBody(r *http.Request, gate chan struct{}) *http.Request {
	body, _ := io.ReadAll(r.Body) // it is in memory
	r.Body = io.NopCloser(gatedBody{bytes.NewReader(body), gate})
	return r
}

func TestALoneUsersBurstQueues(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 512}, func(t *testing.T, c *crowd) {
		burst := c.flood(2000, "user", slowRequest)
		c.expectServedAtOnce("other")
		<-time.After(queueWait - time.Millisecond)
		if working := c.engine.entered.Load(); working != 384 {
			t.Errorf("%d requests work at once, want 384", working)
		}
		c.finish()
		c.expectServed(burst...)
	})
}

func TestTheQueueIsBoundedInLengthAndTime(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 4}, func(t *testing.T, c *crowd) {
		working, queued := c.flood(3, "user", slowRequest), c.flood(3*queuedPerSlot, "user", quickRequest)
		c.expectSlowDown(refusalPause, c.flood(2, "user", quickRequest)...)
		c.expectServedAtOnce("other")
		c.flood(1, "other", slowRequest)
		c.expectSlowDown(queueWait, append(queued, c.flood(1, "third", quickRequest)...)...)

		withToken := []string{rdma.HeaderToken, rdmaToken, rdma.HeaderTimeout}
		for timeout, wait := range map[string]time.Duration{"10": 2 * time.Second, "15": 7 * time.Second, "60": queueWait} {
			c.expectSlowDown(wait, c.start(c.build("user", "GET /bucket/key", "", append(withToken, timeout)...), nil))
		}
		last := c.flood(3*queuedPerSlot, "user", quickRequest)
		c.finish()
		c.expectServed(append(working, last...)...)
	})
}

func TestAQueueThatMovesKeepsItsRequestsLonger(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 1}, func(t *testing.T, c *crowd) {
		ctx, cancel := context.WithTimeout(t.Context(), queueWait/2)
		defer cancel()
		c.start(c.build("user", slowRequest, "").WithContext(ctx), nil)
		c.expectSlowDown(movingQueueWait, c.flood(2, "user", slowRequest)[1])
	})
}

func TestOneAnonymousHostLeavesSlotsAndMemoryToOthers(t *testing.T) {
	for line, wait := range map[string]time.Duration{slowRequest: queueWait, "GET /bucket?prefix=slow": 0} {
		withCrowd(t, Config{MaxRequests: 32, MemoryBytes: 32 << 20}, func(t *testing.T, c *crowd) {
			c.flood(24, "[2001:db8::1]:1", line)
			before := c.engine.entered.Load()
			sameNetwork := c.flood(1, "[2001:db8::2]:2", line)
			c.flood(1, "[2001:db8:1::1]:1", line)
			if c.engine.entered.Load() != before+1 {
				t.Errorf("%s: %d more requests work, want that of the other network", line, c.engine.entered.Load()-before)
			}
			c.expectServedAtOnce("192.0.2.1:1")
			if wait > 0 {
				c.expectSlowDown(wait, sameNetwork...)
			}
		})
	}
}

func TestARequestBeyondItsShareOfConnectionsIsRefusedQuickly(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 1}, func(t *testing.T, c *crowd) {
		var room atomic.Bool
		send := func() *exchange {
			r := c.build("user", quickRequest, "")
			return c.start(r.WithContext(fair.OnClaim(r.Context(), func(string) bool { return room.Load() })), nil)
		}
		c.expectSlowDown(refusalPause, send())
		c.flood(1, "user", slowRequest)
		inBurst := send()
		room.Store(true)
		c.finish()
		c.expectServed(inBurst, send())
	})
}

func TestStalledRequestsOfManyUsersHoldNoSlots(t *testing.T) {
	const small = "<Delete><Object><Key>absent</Key></Object></Delete>"
	form := "--b\r\nContent-Disposition: form-data; name=\"key\"\r\n\r\nk\r\n--b\r\n" +
		"Content-Disposition: form-data; name=\"file\"\r\n\r\n" + strings.Repeat("x", 2*shortBody) + "\r\n--b--"
	for _, r := range [][]string{ // the name, the request, its body and headers
		{"inline upload", "PUT /bucket/k", "body"},
		{"upload", "PUT /bucket/k", strings.Repeat("x", 40<<10)},
		{"form", "POST /bucket", form, "Content-Type", "multipart/form-data; boundary=b"},
		{"XML", "POST /bucket?delete", small, "Content-MD5", md5B64([]byte(small))},
		{"needless body", "GET /bucket/key", "body"},
		{"batch text", postBatch, `{"entries":[{"key":"key"}]}`},
		{"change of a bucket", "PUT /bucket?tagging", "<Tagging><TagSet/></Tagging>"},
		{"unread download", "GET /bucket/key", ""},
		{"unread listing", quickRequest, ""},
	} {
		t.Run(r[0], func(t *testing.T) {
			withCrowd(t, Config{MaxRequests: 4}, func(t *testing.T, c *crowd) {
				c.expectServed(c.start(c.build("owner", "PUT /bucket/key", "data"), nil))
				gate := make(chan struct{})
				var stalled []*exchange
				for i := range 60 {
					who := fmt.Sprint("user", max(i-45, 0)/2) // the first has many
					if r[0] == "form" {
						who = fmt.Sprintf("192.0.2.%d:1", i)
					}
					req := c.build(who, r[1], r[2], r[3:]...)
					if r[2] == "" {
						stalled = append(stalled, c.start(req, gate))
					} else {
						stalled = append(stalled, c.start(stallBody(req, gate), nil))
					}
					<-time.After(2 * bodyGrace)
				}
				c.expectServedAtOnce("user0")
				c.expectServedAtOnce("new")
				close(gate)
				c.expectServed(stalled...)
			})
		})
	}
}

func TestARequestThatHasBegunWaitsForASlotButNeverFailsForIt(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 1}, func(t *testing.T, c *crowd) {
		gate := make(chan struct{})
		upload := c.start(stallBody(c.build("user", "PUT /bucket/key", "data"), gate), nil)
		batch := c.start(stallBody(c.build("user", postBatch, `{"entries":[{"key":"key"}]}`), gate), nil)
		c.flood(1, "user", slowRequest)
		<-time.After(time.Second)
		close(gate)
		c.expectServed(upload, batch)
		if upload.took != time.Second || batch.took < time.Second+queueWait {
			t.Errorf("the upload took %v, and the batch %v", upload.took, batch.took)
		}
	})
}

func TestStalledBodiesStayWithinTheBudgets(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 4, MemoryBytes: 1}, func(t *testing.T, c *crowd) {
		gate := make(chan struct{})
		text := `{"entries":[{"key":"key"}]}` + strings.Repeat(" ", slotBytes/batchTextCopies/2)
		var stalled []*exchange
		for range 20 {
			r := c.build("user", postBatch, text, "Expect", "100-continue") // a refusal does not drain it
			stalled = append(stalled, c.start(stallBody(r, gate), nil))
			<-time.After(2 * bodyGrace)
		}
		c.expectServedAtOnce("user")
		c.expectSlowDown(queueWait, stalled[3:]...)
		close(gate)
		c.expectServed(stalled[:3]...)
	})
}

func TestUnreadAnswersStayWithinTheBudgets(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 1, MemoryBytes: 1}, func(t *testing.T, c *crowd) {
		do := func(line, body string) *exchange {
			x := c.start(c.build("user", line, body), nil)
			c.expectServed(x)
			return x
		}
		id := answer{body: do("POST /bucket/parts?uploads", "").Body.Bytes()}.element("UploadId")
		var parts string
		for i := range 100 {
			do(fmt.Sprintf("PUT /bucket/%0500d", i), "")
			etag := do(fmt.Sprint("PUT /bucket/parts?uploadId=", id, "&partNumber=", i+1), "x").Header()["ETag"][0] //nolint:staticcheck // the handler spells it as S3 does
			parts += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
		}
		do("POST /bucket/parts?uploadId="+id, "<CompleteMultipartUpload>"+parts+"</CompleteMultipartUpload>")
		for _, line := range []string{"GET /bucket?max-keys=100", "GET /bucket/parts"} {
			gate := make(chan struct{})
			var unread []*exchange
			for range 12 {
				unread = append(unread, c.start(c.build("user", line, ""), gate))
			}
			c.expectServedAtOnce("user")
			c.expectSlowDown(queueWait, c.flood(1, "user", line)...)
			close(gate)
			c.expectServed(unread[0])
			synctest.Wait()
			do(line, "")
		}
	})
}

func TestBatchesWaitForTheEngineWithoutASlotAndWithinTheirDeadline(t *testing.T) {
	withCrowd(t, Config{MaxRequests: 4}, func(t *testing.T, c *crowd) {
		const text = `{"entries":[{"key":"slow"}]}`
		var batches []*exchange
		for range 256 {
			batches = append(batches, c.start(c.build("user", postBatch, text), nil))
		}
		c.expectServedAtOnce("user")
		c.expectSlowDown(5*time.Second, c.start(c.build("user", postBatch, text, rdma.HeaderToken, rdmaToken), nil))
		<-time.After(2 * queueWait)
		c.finish()
		c.expectServed(batches...)
	})
}

func TestAQueuedUploadIsStillAskedForItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := startOn(t, Config{MaxRequests: 1, IdleTimeout: time.Second}, newPipes())
		ts.engine.set(func() {
			ts.engine.onOpen = func(context.Context) error {
				<-time.After(queueWait / 2)
				return nil
			}
		})
		dial(t, ts, wireHead(t, ts, "HEAD", "/bucket/k", authtest.Hash(nil))+"\r\n")
		synctest.Wait()
		head := wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")
		_, answer := dial(t, ts, head+"Content-Length: 5\r\nExpect: 100-continue\r\n\r\n")
		if line, err := answer.ReadString('\n'); !strings.HasPrefix(line, "HTTP/1.1 100") {
			t.Errorf("%q, %v", line, err)
		}
	})
}

func TestOnlyTheClientsOwnDelaysCountAgainstABody(t *testing.T) {
	const idle = time.Minute
	for pause, wantTimeout := range map[time.Duration]bool{idle - time.Second: false, idle + 2*time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			client, conn := net.Pipe()
			defer client.Close()
			w := newResponseWriter(deadlineWriter{conn: conn}, httptest.NewRequest(http.MethodPut, "/", nil), idle)
			body, p := &bodyReader{body: conn, w: w, idle: idle}, make([]byte, 1)
			read := func(after time.Duration) error {
				defer time.AfterFunc(after, func() { _, _ = client.Write([]byte("x")) }).Stop()
				_, err := body.Read(p)
				return err
			}
			for _, nodeBusy := range []time.Duration{5 * idle, idle / 5} {
				if err := read(0); err != nil {
					t.Fatal(err)
				}
				<-time.After(nodeBusy)
			}
			if err := read(pause); (err != nil) != wantTimeout {
				t.Errorf("after a pause of %v: %v", pause, err)
			}
		})
	}
}

// deadlineWriter passes read deadlines to a connection.
type deadlineWriter struct {
	http.ResponseWriter
	conn net.Conn
}

func (w deadlineWriter) SetReadDeadline(t time.Time) error { return w.conn.SetReadDeadline(t) }
