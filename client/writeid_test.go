package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// writeLog records the writes that scripted nodes get. The same ID and deadline have the same
// letter, and a write without them is "-".
type writeLog struct {
	mu     sync.Mutex
	ids    []string
	seen   string
	probes int
}

func (l *writeLog) add(r *http.Request) {
	id := r.Header.Get(writeIDHeader) + r.Header.Get(writeDeadlineHeader)
	if id == "" {
		l.seen += "-"
		return
	}
	if !slices.Contains(l.ids, id) {
		l.ids = append(l.ids, id)
	}
	l.seen += string(rune('A' + slices.Index(l.ids, id)))
}

func (l *writeLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

// node answers its writes as a comma-separated script says, and then with success. With the prefix
// "old:" it has no write IDs. Its clock is hours behind the client's, and it checks deadlines.
func (l *writeLog) node(script string) http.HandlerFunc {
	script, old := strings.CutPrefix(script, "old:")
	now, list := time.Now().Add(-5*time.Hour), "other, write-id"
	failures := map[string]http.HandlerFunc{"lost": hangUp, "503": refuse(503, "ServiceUnavailable"),
		"busy": refuse(503, "SlowDown"), "denied": refuse(403, "AccessDenied"), "token": refuse(400, "ExpiredToken"),
		"late": refuse(400, "WriteDeadlineExceeded"), "signature": refuse(403, "SignatureDoesNotMatch"),
		"level": refuse(501, "NotImplemented"), "501": refuse(501, "NotImplemented"), "proxy": refuse(502, "")}
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		l.mu.Lock()
		defer l.mu.Unlock()
		step := ""
		if r.URL.Path == livePath {
			l.probes++
		} else {
			l.add(r)
			step, script, _ = strings.Cut(script, ",")
		}
		if by, err := time.ParseDuration(step); err == nil {
			now = now.Add(by)
		} else if step == "level" {
			list = "none"
		}
		w.Header().Set("Date", now.UTC().Format(http.TimeFormat))
		if !old && step != "proxy" {
			w.Header().Set(featuresHeader, list)
		}
		deadline, err := strconv.ParseInt(r.Header.Get(writeDeadlineHeader), 10, 64)
		switch {
		case failures[step] != nil:
			failures[step](w, r)
		case err == nil && deadline < now.Unix():
			failures["late"](w, r)
		case err == nil && deadline > now.Add(15*time.Minute).Unix():
			refuse(400, "InvalidWriteDeadline")(w, r)
		default:
			if !old && step != "unechoed" {
				w.Header().Set(writeIDHeader, r.Header.Get(writeIDHeader))
			}
			succeed(w, r)
		}
	}
}

// freshClient returns a client that knows nothing yet of its nodes, one for each script.
func freshClient(t *testing.T, cfg Config, scripts string) (*Client, *writeLog) {
	log := &writeLog{}
	var handlers []http.HandlerFunc
	for script := range strings.FieldsSeq(scripts) {
		handlers = append(handlers, log.node(script))
	}
	c := clientOf(t, cfg, handlers...)
	for _, n := range c.nodes.all() {
		n.features.Store(nil)
	}
	return c, log
}

func TestAWriteKeepsItsIDAfterAnUnknownOutcome(t *testing.T) {
	for _, test := range []struct {
		name, nodes string
		repeat      bool
		writes      int    // 1 if 0; each starts at the first node
		sent, want  string // see writeLog and summarize
	}{
		{name: "each write has its own ID", nodes: "ok", writes: 2, sent: "AB", want: "done t"},
		{name: "failover", nodes: "lost 503 busy ok", sent: "AAAA", want: "done aaat"},
		{name: "bounded", nodes: "503 503 503 503 ok", sent: "AAAA", want: "unknown tttt-"},
		{name: "refusal", nodes: "denied ok", sent: "A", want: "refused t-"},
		{name: "refusal of a retry", nodes: "lost denied ok", sent: "AA", want: "unknown at-"},
		{name: "renewed credentials", nodes: "lost token", sent: "AAA", want: "done at"},
		{name: "clock stepped forward", nodes: "1h", sent: "AB", want: "done t"},
		{name: "clock stepped back", nodes: "-1h", sent: "AB", want: "done t"},
		{name: "new ID is kept", nodes: "late,lost ok", sent: "ABB", want: "done at"},
		{name: "every deadline refused", nodes: "late,late", writes: 2, sent: "AB-C", want: "done t"},
		{name: "lost without the ID", nodes: "late,late,lost ok", sent: "AB-", want: "unknown a-"},
		{name: "retry too late", nodes: "lost 1h ok", sent: "AA", want: "unknown at-"},
		{name: "retry too early", nodes: "lost -1h ok", sent: "AA", want: "unknown at-"},
		{name: "old node first", nodes: "old:lost ok", sent: "-", want: "unknown a-"},
		{name: "old node skipped", nodes: "lost old: ok", sent: "AA", want: "done att"},
		{name: "only an old node left", nodes: "lost old:", sent: "A", want: "unknown at"},
		{name: "level too low", nodes: "level", sent: "A-", want: "done t"},
		{name: "level too low for a retry", nodes: "lost level", sent: "AA", want: "unknown at"},
		{name: "something else unsupported", nodes: "501", sent: "A", want: "refused t"},
		{name: "error of a proxy", nodes: "proxy", writes: 2, sent: "AB", want: "done t"},
		{name: "request stripped", nodes: "signature", writes: 2, sent: "A--", want: "done t"},
		{name: "retry unconfirmed", nodes: "lost unechoed ok", sent: "AA", want: "unknown at-"},
		{name: "echo missing", nodes: "unechoed,lost ok", writes: 2, sent: "AB", want: "unknown a-"},
		{name: "echo back", nodes: "unechoed,ok,lost ok", writes: 3, sent: "ABCC", want: "done at"},
		{name: "RepeatWrites", nodes: "lost ok", repeat: true, sent: "AA", want: "done at"},
		{name: "RepeatWrites on old nodes", nodes: "lost old:lost old:", repeat: true, sent: "A--", want: "done aat"},
		{name: "RepeatWrites too late", nodes: "lost 1h", repeat: true, sent: "AAB", want: "done at"},
	} {
		for _, how := range []string{"put/HTTP", "put/RDMA", "delete/HTTP"} {
			t.Run(test.name+"/"+how, func(t *testing.T) {
				operation, via, _ := strings.Cut(how, "/")
				keys := 0
				source := &CredentialSource{Fetch: func(context.Context) (Credentials, error) {
					keys++
					return Credentials{AccessKey: fmt.Sprint("key", keys), SecretKey: "b"}, nil
				}}
				cfg := Config{HTTPOnly: via == "HTTP", SmallPutsOverRDMA: true, RepeatWrites: test.repeat, Credentials: source}
				c, log := freshClient(t, cfg, test.nodes)
				var err error
				for range cmp.Or(test.writes, 1) {
					c.nodes.mu.next = 0
					err = runOperation(t, c, operation)
				}
				if got := summarize(c, err); got != test.want || log.String() != test.sent {
					t.Errorf("sent %s with %q, expected %s with %q: %v", log, got, test.sent, test.want, err)
				}
				if log.probes > len(c.Nodes()) {
					t.Errorf("%d requests for features", log.probes)
				}
			})
		}
	}
}

func TestAnUploadThatOutlastsItsDeadlineIsSentOnceMore(t *testing.T) {
	c, log := freshClient(t, Config{HTTPOnly: true}, "late")
	q := call{method: http.MethodPut, bucket: "bucket", key: "key", write: &write{lifetime: time.Nanosecond}}
	if _, err := c.put(t.Context(), "put", q, bufferOf(t, c, 1), 1); err != nil || log.String() != "A-" {
		t.Errorf("sent %s: %v", log, err)
	}
}

func TestALargePutWithALongTimeoutHasNoID(t *testing.T) {
	for timeout, want := range map[time.Duration]string{DefaultTimeout: "AB", time.Hour: "A-"} {
		c, log := freshClient(t, Config{HTTPOnly: true, Timeout: timeout}, "ok,10m")
		for _, n := range []int{minPiece, minPiece + 1} {
			_, err := c.Put(t.Context(), "bucket", "key", bufferOf(t, c, n), n)
			must(t, err)
		}
		if log.String() != want {
			t.Errorf("timeout %s: sent %s, expected %s", timeout, log, want)
		}
	}
}

func TestARetryAsksANodeThatLackedWriteIDsAgain(t *testing.T) {
	c, log := freshClient(t, Config{HTTPOnly: true}, "lost ok")
	c.nodes.all()[1].features.Store(&features{})
	if err := runOperation(t, c, "put"); err != nil || log.String() != "AA" {
		t.Errorf("sent %s: %v", log, err)
	}
}

func TestAFailedRequestForFeaturesDoesNotFailTheWrite(t *testing.T) {
	for _, answer := range []http.HandlerFunc{hangUp, refuse(400, "InvalidBucketName"), refuse(502, "")} {
		c := clientOf(t, Config{HTTPOnly: true}, nil, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == livePath {
				answer(w, r)
			}
		})
		for _, n := range c.nodes.all() {
			n.features.Store(nil)
		}
		must(t, runOperation(t, c, "put"))
	}
}

func FuzzParseFeatures(f *testing.F) {
	const date = "Sun, 06 Nov 1994 08:49:37 GMT"
	f.Add("a, write-id", date)
	f.Add("write-id", "")
	f.Add("write-ids", date)
	f.Fuzz(func(t *testing.T, list, date string) {
		h := http.Header{"Date": {date}}
		h.Set(featuresHeader, list)
		_, err := http.ParseTime(date)
		listed := slices.Contains(strings.Fields(strings.ReplaceAll(list, ",", " ")), "write-id")
		if parseFeatures(h).writeIDs && (err != nil || !listed) {
			t.Error("write IDs without the feature or the node's time")
		}
	})
}

func TestAWriteToTheBucketItselfHasNoID(t *testing.T) {
	c, log := freshClient(t, Config{HTTPOnly: true}, "ok")
	for _, key := range []string{"", "key"} {
		if err := c.Delete(t.Context(), "bucket", key); err != nil {
			t.Fatal(err)
		}
	}
	if log.String() != "-A" {
		t.Errorf("sent %s, expected -A", log)
	}
}
