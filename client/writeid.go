package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"net/http"
	"strconv"
	"time"

	"objstore/internal/oerr"
)

const (
	writeIDHeader       = "x-amz-objstore-write-id"
	writeDeadlineHeader = "x-amz-objstore-write-deadline"

	// The cluster keeps a row for each ID until its deadline, so small writes, which are the frequent
	// ones, get a short lifetime. The long one leaves room for skew below the limit of 15 minutes.
	shortWriteLifetime = 3 * time.Minute
	longWriteLifetime  = 12 * time.Minute
)

// errNoWriteIDs marks a node that did not get a retry, because it might apply the write again.
var errNoWriteIDs = errors.New("the node does not support write IDs")

// write is the state that the attempts of one Put or Delete share.
//
// An attempt without an answer may take effect at any later time. Suppose that a PUT of A hangs on
// one node, is repeated on another, and the caller then stores B. The first node could still replace
// B with A. So the attempts carry one ID and deadline. The cluster applies at most one of them, and
// none after the deadline.
//
// Invariant: after an attempt with an unknown outcome, every request has that attempt's ID and
// deadline, unless Config.RepeatWrites is set. Until then they may be replaced or left out, so a
// write that would succeed without an ID never fails because its ID is refused.
type write struct {
	lifetime     time.Duration // 0: it gets no ID
	id, deadline string        // as in the headers; "" until a node supports them

	protected bool // the latest attempt had the ID, and its node is known to honour it
	echoed    bool // the latest response had the ID
	pinned    bool // a protected attempt has an unknown outcome
}

// newWrite begins a write of n bytes. A large one gets no ID if the caller expects it to outlast
// the deadline, because it would then always be sent twice.
func (c *Client) newWrite(key string, n int) *write {
	switch {
	case key == "": // the request addresses the bucket, and an ID would be refused
	case n <= minPiece:
		return &write{lifetime: shortWriteLifetime}
	case c.cfg.Timeout <= longWriteLifetime:
		return &write{lifetime: longWriteLifetime}
	}
	return &write{}
}

// writeClock returns the node's time, and whether the node takes write IDs.
func (n *node) writeClock() (now time.Time, ok bool) {
	f := n.features.Load()
	if f == nil || !f.writeIDs || n.limits.noWriteHeaders.isSet() {
		return time.Time{}, false
	}
	return f.now(), true
}

func (n *node) takesWriteIDs() bool {
	_, ok := n.writeClock()
	return ok
}

// prepare reports whether an attempt on n gets the ID, and makes one if there is none.
func (w *write) prepare(n *node) bool {
	now, ok := n.writeClock()
	if !ok || w.lifetime == 0 {
		return false
	}
	if w.id == "" {
		var id [16]byte
		_, _ = rand.Read(id[:]) // it never fails
		w.id, w.deadline = hex.EncodeToString(id[:]), strconv.FormatInt(now.Add(w.lifetime).Unix(), 10)
	}
	return true
}

// withWriteID runs an attempt of q.write on one node, with the ID if the node supports that.
func (c *Client) withWriteID(ctx context.Context, q call, try attempt) error {
	w, n := q.write, q.node
	if !q.askedFeatures && (n.features.Load() == nil || (w.pinned && !n.takesWriteIDs())) {
		if err := c.askFeatures(ctx, q); err != nil {
			return err
		}
	}
	if w.pinned {
		if !n.takesWriteIDs() || n.limits.noWriteEcho.Load() {
			return unsentError{errNoWriteIDs}
		}
		return w.tryWithID(ctx, q, try)
	}
	// A second ID helps after a clock step, because the refusal has brought the node's new time.
	stripped := false
	for ids := 2; ids > 0 && w.prepare(n); ids-- {
		began := time.Now()
		err := w.tryWithID(ctx, q, try)
		e, answered := errors.AsType[*Error](err)
		switch {
		case !answered || errors.Is(err, ErrNotRevoked):
			return err
		case e.Code == "WriteDeadlineExceeded" || e.Code == "InvalidWriteDeadline":
			w.id = ""
			if time.Since(began) > w.lifetime/2 {
				w.lifetime = 0 // it is too slow for the next deadline too
			}
		case e.Code == "SignatureDoesNotMatch": // a proxy may have removed the signed headers
			stripped, ids = true, 0
		case e.Status != http.StatusNotImplemented || n.takesWriteIDs():
			return err
		}
	}
	w.protected = false
	err := try(ctx, q)
	if err == nil && stripped {
		n.limits.noWriteHeaders.set()
	}
	return err
}

func (w *write) tryWithID(ctx context.Context, q call, try attempt) error {
	w.protected = !q.node.limits.noWriteEcho.Load()
	if err := try(ctx, q.with(writeIDHeader, w.id).with(writeDeadlineHeader, w.deadline)); err != nil {
		return err
	}
	q.node.limits.noWriteEcho.Store(!w.echoed)
	return nil
}

// confirm checks a write whose last attempt has succeeded.
func (w *write) confirm() error {
	if w.pinned && !w.echoed {
		return oerr.Errorf("client.request", oerr.OutcomeUnknown,
			"the response to a retry lacks %s, so the write may take effect twice; check that proxies pass that header",
			writeIDHeader)
	}
	return nil
}
