package s3client

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
	"objstore/internal/ident"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
	"objstore/s3/rdma"
)

// tokens sends tokens that are not the sender's to use. Nothing may be stored, and nothing written.
func (n *node) tokens(t *testing.T) {
	c := n.client(t, false)
	b := buffer(t, c, 1<<20)
	k := connect(t, c)
	good := token(t, k, b, 1<<20)
	parsed, err := rdma.ParseToken(good)
	if err != nil {
		t.Fatal(err)
	}
	change := func(f func(tok *rdma.Token)) string {
		tok := parsed
		f(&tok)
		return tok.String()
	}
	here := clientAddr()
	for _, s := range []struct {
		name, token, from, to string
		status                int
		reply, says           string
	}{
		{"another node's", change(func(tok *rdma.Token) { tok.Node++ }), here, nodeAddr, 501, "501", "other_node"},
		{"a connection that never was", change(func(tok *rdma.Token) { tok.Conn = ident.New() }), here, nodeAddr, 501, "501", "connection"},
		{"a window past 2^64", strings.Replace(good, ":"+good[len(good)-34:len(good)-18]+":", ":ffffffffffffffff:", 1), here, nodeAddr, 400, "", ""},
		{"from another address", good, controlHere, controlNode, 403, "", "AccessDenied"},
	} {
		if s.from == controlHere && !two() {
			continue
		}
		a := n.raw(t, s.from, s.to, http.MethodPut, "/bucket/others", s.token)
		if a.status != s.status || a.reply != s.reply || !strings.Contains(string(a.body), s.says) || a.etag != "" {
			t.Errorf("%s: %v, expected %d, reply %q, %q", s.name, a, s.status, s.reply, s.says)
		}
	}
	n.absent(t, "others")
	if a := n.raw(t, here, nodeAddr, http.MethodPut, "/bucket/own", good); a.status != 200 || a.reply != "200" || a.count != "1048576" {
		t.Errorf("its own, after all of these: %v", a)
	}
	// A key that the adapter does not know: the transfer fails, and the connection with it.
	a := n.raw(t, here, nodeAddr, http.MethodPut, "/bucket/guessed", change(func(tok *rdma.Token) { tok.RKey ^= 0x5a5a5a }))
	if a.status != 500 || a.reply != "500" {
		t.Errorf("a guessed key: %v, expected 500", a)
	}
	n.absent(t, "guessed")
	if a := n.raw(t, here, nodeAddr, http.MethodPut, "/bucket/guessed", good); a.status != 501 || !strings.Contains(string(a.body), "connection") {
		t.Errorf("the connection after that: %v, expected it to have ended", a)
	}
	n.quiet(t, moveLimit)
}

// offers sends requests for connections that are not to be granted.
func (n *node) offers(t *testing.T) {
	c := n.client(t, false)
	k := connect(t, c) // there is a queue pair to name
	side := rdma.Side{QPN: k.QPN(), PSN: 1, MTU: 1024, RdAtomic: 1}
	side.GID = [16]byte{10: 0xff, 11: 0xff, 12: 10, 13: 99, 14: 0, 15: 7}
	stranger := side.Offer()
	ask := func(method, body, hash string) answer {
		return n.send(t, clientAddr(), nodeAddr, method, rdma.ConnectPath, hash, []byte(body))
	}
	sum := func(s string) string {
		h := sha256.Sum256([]byte(s))
		return hex.EncodeToString(h[:])
	}
	for _, s := range []struct {
		name   string
		answer answer
		status int
		says   string
	}{
		{"to an address that is not the requester's", ask("POST", stranger, sum(stranger)), 403, "AccessDenied"},
		{"that is malformed", ask("POST", "objrc1:x", sum("objrc1:x")), 400, "InvalidRequest"},
		{"whose body is not signed", ask("POST", stranger, sigv4.UnsignedPayload), 400, "InvalidRequest"},
		{"whose body was altered", ask("POST", stranger, sum("another")), 400, "XAmzContentSHA256Mismatch"},
		{"with another method", ask("PUT", stranger, sum(stranger)), 405, "MethodNotAllowed"},
	} {
		if s.answer.status != s.status || !strings.Contains(string(s.answer.body), s.says) {
			t.Errorf("a request %s: %v, expected %d %s", s.name, s.answer, s.status, s.says)
		}
	}
}

// unexpected gets without a posted receive: the last write has nothing to complete, and the node gives up.
func (n *node) unexpected(t *testing.T) {
	n.put(t, "there", testrand.Bytes(64<<10, testrand.Seed(t)))
	c := n.client(t, false)
	b := buffer(t, c, 64<<10)
	k := connect(t, c)
	if a := n.raw(t, clientAddr(), nodeAddr, http.MethodGet, "/bucket/there", token(t, k, b, 64<<10)); a.status != 500 || a.reply != "500" || a.took > answerLimit {
		t.Errorf("GET without a receive: %v, expected 500 within %v", a, answerLimit)
	}
	k = connect(t, c)
	if err := k.Expect(); err != nil {
		t.Fatal(err)
	}
	a := n.raw(t, clientAddr(), nodeAddr, http.MethodGet, "/bucket/there", token(t, k, b, 64<<10))
	got, err := k.Arrived(testwait.Context(t, moveLimit))
	if a.status != 200 || a.reply != "200" || err != nil || got != 64<<10 {
		t.Errorf("GET with one: %v; %d bytes arrived, %v", a, got, err)
	}
}
