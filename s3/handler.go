package s3

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/gorilla/mux"

	"objstore/internal/base/fair"
	"objstore/internal/base/hash/md5batch"
	"objstore/internal/base/newcomers"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/edge/forwarded"
	"objstore/internal/edge/portprobe"
	"objstore/internal/edge/top"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/rdma"
)

// Handler serves the S3 port.
type Handler struct {
	cfg    Config
	deps   Deps
	auth   *auth.Verifier
	routes *router
	rdma   *rdma.Gate
	md5    *md5batch.Batcher
	slots  *fair.Pool // one for each request that works; see requestSlot
	now    func() time.Time
	told   atomic.Int64 // when a failed check was last logged, Unix nanoseconds

	slotQueue      *fair.Pool      // one for each new request that waits for a slot
	dequeued       atomic.Int64    // how many of those have got one
	rdmaQueue      *fair.Pool      // one for each RDMA transfer that runs or waits
	unverified     *newcomers.List // the long bodies that are being read to verify their requests
	bufferedBodies *fair.Pool      // one for each verified request that keeps such a body

	memory      *fair.Pool // bytes; see memory.go
	smallMemory *fair.Pool // the same, for requests of up to slotBytes
	statusReads *fair.Pool // see readStatus
	exchanges   *fair.Pool // see exchangePlaces

	keysPool  sync.Pool // of *conditionKeys
	changes   changeLimits
	cors      corsCache
	lifecycle lifecycleCache
}

// New makes the handler of the S3 port.
func New(cfg Config, deps Deps) (http.Handler, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := deps.validate(); err != nil {
		return nil, err
	}
	cfg.fill()
	if deps.Now == nil {
		deps.Now = time.Now
	}
	signatures := auth.Config{Region: cfg.Region, Identify: deps.Authority.Identify, Now: deps.Now,
		AnyRegion: cfg.AnyRegion, SigV2: cfg.SigV2, RelaxedV4: cfg.RelaxedV4}
	v, err := auth.New(signatures)
	if err != nil {
		return nil, err
	}
	h := &Handler{cfg: cfg, deps: deps, auth: v, routes: newRouter(operations()), now: deps.Now, md5: md5batch.New(),
		rdma:  rdma.NewGate(cfg.RDMA, deps.RDMA, deps.ObserveRDMA),
		slots: fair.New(int64(cfg.MaxRequests)), rdmaQueue: fair.New(int64(rdmaQueueLimit(cfg.MaxRequests))),
		unverified:     newcomers.New(bufferedBodyLimit(cfg.MaxRequests)),
		bufferedBodies: fair.New(int64(bufferedBodyLimit(cfg.MaxRequests)))}
	h.slotQueue = fair.New(int64(cfg.MaxRequests) * queuedPerSlot)
	h.memory, h.smallMemory = fair.New(cfg.MemoryBytes), fair.New(int64(cfg.MaxRequests)*slotBytes)
	h.statusReads = fair.New(int64(max(4, cfg.MaxRequests/slotsPerStatusRead)))
	h.exchanges = fair.New(exchangePlaces)
	h.lifecycle.MaxBytes = cfg.LifecycleCacheBytes
	// One catch-all. Without SkipClean and UseEncodedPath keys with "//", ".." or "%2F" would be redirected or changed.
	m := mux.NewRouter().SkipClean(true).UseEncodedPath()
	m.PathPrefix("/").HandlerFunc(h.serve)
	m.NotFoundHandler = http.HandlerFunc(h.serve)
	return m, nil
}

// request is one request on its way through the handler.
type request struct {
	h     *Handler
	r     *http.Request
	w     *responseWriter
	id    string
	start time.Time
	target
	query auth.Query
	grant *auth.Grant
	op    *route
	body  *bodyReader // nil until a handler opens the body
	rdma  overRDMA
	err   error // what went wrong, for the log

	caller     fair.Context   // named by takeSlot
	share      string         // the caller's name in the handler's pools
	hashed     []byte         // see hashBody
	buffered   fair.Lease     // of Handler.bufferedBodies
	batchedMD5 *md5batch.Hash // see newMD5; may be nil

	access   accessState
	pins     bucketpin.Context
	tagging  taggingState
	lock     lockState
	creation *createBucketXML // the body of CreateBucket, once read
	batch    *batch           // of a batched GET, once its body is read
	memory   fair.Lease       // see hold
	usage    usageState

	described descriptions // of a listing with metadata=true
}

func (q *request) ctx() context.Context { return &q.pins }

// opName is the label of the request's operation.
func (q *request) opName() string {
	if q.op == nil {
		return "unknown"
	}
	return q.op.name
}

// serve takes a request through all the gates and writes exactly one answer.
func (h *Handler) serve(w http.ResponseWriter, r *http.Request) {
	// botocore expects a 100 for an empty body too, and cannot go on with a connection on which it was left out.
	if r.ContentLength == 0 && r.ProtoAtLeast(1, 1) && strings.EqualFold(r.Header.Get("Expect"), "100-continue") {
		w.WriteHeader(http.StatusContinue)
	}
	w.Header()[featuresHeader] = featureList
	path, raw := wirePath(r)
	own := strings.HasPrefix(path, "/-/") && virtualBucket(r.Host, h.cfg.Domain) == ""
	if own && !isRDMASetup(path) {
		h.serveHealth(w, r, path)
		return
	}
	if h.serveMinIOHealth(w, r, path, raw) {
		return
	}
	q := &request{h: h, r: r, id: requestID(), start: h.now(), access: accessState{arrived: time.Now()}}
	q.caller.Context = r.Context()
	q.pins.Context = &q.caller
	q.w = newResponseWriter(w, r, h.cfg.IdleTimeout)
	q.w.caller = q.ctx()
	header := w.Header()
	header["X-Amz-Request-Id"] = []string{q.id}
	header["X-Amz-Id-2"] = []string{h.cfg.HostID}
	header["Server"] = serverHeader
	if h.deps.ObserveStart != nil {
		h.deps.ObserveStart()
	}
	defer q.memory.Release()
	defer q.finish()
	defer q.buffered.Release()
	defer q.closeMD5()
	run := q.run
	if own && path == portprobe.Path {
		run = q.probePort
	} else if own {
		run = q.connectRDMA
	}
	err := func() error {
		defer q.w.slot.release()
		if err := h.deps.Health.Serving(r.Context()); err != nil {
			return notServing(err)
		}
		return run(path, raw)
	}()
	if err != nil { // without the slot: a refusal may take as long as its client likes, who may be anybody
		q.fail(q.declineOverload(err))
	}
}

var serverHeader = []string{"objstore"}

// wirePath is the path and query as they came, still escaped.
func wirePath(r *http.Request) (path, query string) {
	if uri := r.RequestURI; uri != "" && uri[0] == '/' {
		path, query, _ = strings.Cut(uri, "?")
		return path, query
	}
	return r.URL.EscapedPath(), r.URL.RawQuery
}

// run passes the gates in their order. Authorization comes before RDMA, the body and every condition.
func (q *request) run(path, raw string) error {
	var err error
	if q.target, err = parseTarget(path, q.r.Host, q.h.cfg.Domain); err != nil {
		return err
	}
	if q.query, err = auth.ParseQuery(raw); err != nil {
		return err
	}
	q.op = q.h.routes.match(q.level(), q.r.Method, q.query, q.r.Header)
	if answered, err := q.serveCORS(); answered || err != nil {
		return err
	}
	if q.isMinIOAdminCall() {
		return q.serveMinIOAdmin(path)
	}
	if q.isSTS() {
		return q.serveSTS(path)
	}
	if q.op != nil && q.op.name == "PostObject" && q.r.Header["Authorization"] == nil {
		return q.serveForm()
	}
	if err := q.identify(path); err != nil {
		return err
	}
	if q.grant.Presigned {
		if q.query, err = hoist(q.r.Header, q.query); err != nil {
			return err
		}
		q.op = q.h.routes.match(q.level(), q.r.Method, q.query, q.r.Header)
	}
	if q.op != nil && q.op.changesBucket() {
		done, err := q.admitChange()
		if err != nil {
			return err
		}
		defer done()
	}
	if err := q.checkAccess(); err != nil {
		return err
	}
	if q.opName() != opBatchGet { // a batch asks once it has authorized its keys
		if err := q.askRDMA(); err != nil {
			return err
		}
	}
	if q.op == nil {
		return apierr.New(apierr.MethodNotAllowed).With("Method", printable(q.r.Method))
	}
	if q.op.handle == nil {
		return q.notBuilt()
	}
	if err := q.h.routes.checkParams(q.op, q.query); err != nil {
		return err
	}
	if err := q.checkHeaders(); err != nil {
		return err
	}
	if err := q.checkV2Operation(); err != nil {
		return err
	}
	if !q.op.body {
		if err := q.emptyBody(); err != nil {
			return err
		}
		if err := q.authorizeAgain(); err != nil {
			return err
		}
	}
	return q.op.handle(q)
}

// checkAccess checks the names and authorizes the request. A request without an action or a handler is refused later.
func (q *request) checkAccess() error {
	if q.op == nil || q.op.action == "" {
		return nil
	}
	switch err := q.checkNames(); {
	case err == nil:
		return q.authorizeRequest()
	case q.op.handle == nil: // its path may not be a bucket's name, as for WriteGetObjectResponse
		return nil
	default:
		return err
	}
}

func (q *request) notBuilt() error {
	return apierr.Errorf(apierr.NotImplemented, "The operation %s is not implemented.", q.opName())
}

// finish tells metrics and log; it runs on the way out of a panic too.
func (q *request) finish() {
	_ = q.closeRDMA() // what it has to say was said before the answer
	q.countRDMA()
	q.audit()
	d := q.h.now().Sub(q.start)
	var in int64
	if q.body != nil {
		in = q.body.n
	}
	status, code := q.recordedStatus()
	timing := q.timing(d, in)
	q.recordUsage(status, in, timing)
	if q.failedByClient(status) {
		q.h.deps.Metrics.ObserveClientFault(q.opName(), status, in, q.w.bytes, d)
	} else {
		q.h.deps.Metrics.ObserveRequest(q.opName(), status, code, in, q.w.bytes, d)
	}
	q.log(status, code, in, timing)
}

func (q *request) log(status int, code string, in int64, t top.Timing) {
	log := q.h.deps.Logger
	if log == nil {
		return
	}
	lv, message := slog.LevelInfo, "request"
	slow := q.delayed(t, logDelay) || (status == http.StatusRequestTimeout && q.accountable())
	if slow {
		lv, message = slog.LevelWarn, "slow request"
	}
	aborted := code != "" && q.w.status/100 == 2 && status != apierr.StatusClientClosed && !q.rdma.asOK
	entryFailed := q.batch != nil && q.batch.fault != nil
	if status >= 500 && status != http.StatusNotImplemented || aborted && code != apierr.RequestTimeout.String() || entryFailed {
		lv, message = slog.LevelError, "request"
	}
	if q.rdma.declined && q.opName() == portprobe.Op { // a large job starts with thousands of them
		lv = slog.LevelInfo
	}
	if !log.Enabled(context.Background(), lv) {
		return
	}
	attrs := make([]slog.Attr, 0, 16)
	attrs = append(attrs, slog.String("request_id", q.id), slog.String("op", q.opName()), slog.String("bucket", printable(q.bucket)))
	if q.caller.Caller != "" {
		attrs = append(attrs, slog.String("user", q.caller.Caller))
	}
	if q.key != "" { // logs travel further than the right to list a bucket; xxhsum -H64 prints the same
		attrs = append(attrs, slog.String("key_hash", fmt.Sprintf("%016x", xxhash.Sum64String(q.key))))
	}
	attrs = append(attrs, slog.Int("status", status), slog.Int64("bytes_in", in), slog.Int64("bytes_out", q.w.bytes),
		milliseconds("duration_ms", t.Took), slog.String("remote", forwarded.Of(q.r).Remote))
	if slow {
		attrs = append(attrs, milliseconds("slot_wait_ms", t.Slot), milliseconds("client_wait_ms", t.Client))
	}
	if q.servesRDMA() {
		attrs = append(attrs, slog.String("transport", "rdma"))
	}
	if q.batch != nil {
		attrs = append(attrs, slog.Int("entries", len(q.batch.Entries)))
	}
	if entryFailed {
		attrs = append(attrs, slog.String("entry_err", q.batch.fault.Error()))
	}
	if code != "" {
		attrs = append(attrs, slog.String("code", code))
	}
	if aborted {
		attrs = append(attrs, slog.Bool("aborted", true))
	}
	if lv == slog.LevelError && q.err != nil {
		attrs = append(attrs, slog.String("kind", oerr.KindOf(q.err).String()), slog.String("err", q.err.Error()))
	}
	log.LogAttrs(context.Background(), lv, message, attrs...)
}

func milliseconds(name string, d time.Duration) slog.Attr {
	return slog.Float64(name, float64(d.Microseconds())/1000)
}

// requestID is 16 hexadecimal digits; it identifies, it protects nothing.
func requestID() string {
	var b [8]byte
	n := rand.Uint64()
	for i := range b {
		b[i] = byte(n >> (8 * i))
	}
	var s [16]byte
	hex.Encode(s[:], b[:])
	return strings.ToUpper(string(s[:]))
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }
